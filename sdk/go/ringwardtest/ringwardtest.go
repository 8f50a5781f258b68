// Package ringwardtest gives each test a tenant of its own, on a real Ringward node.
//
//	tenant := ringwardtest.New(t, ringwardtest.Config{Schema: text, Rows: []ringward.Fact{plan.Owner().Is(ann)}})
//	allowed, err := tenant.Client.Check(t.Context(), ann, plan.View())
//
// The tests of a package share one node, which keeps its data in memory. The first test that needs the node starts it,
// and it exits when the test process does, for whatever reason. No TestMain is needed.
//
// To use a running node instead, set the environment variable TEST_RINGWARD_ADDRESS to its gRPC address, as host:port.
// Config.Program and Config.Address override the variable.
package ringwardtest

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"ringward"
)

const (
	addressVariable = "TEST_RINGWARD_ADDRESS"
	callTimeout     = time.Minute // the client's default is too short for a busy CI machine
	maxRowsPerWrite = 1000        // a node's default
)

// Config describes a test's tenant and its node. All fields are optional.
type Config struct {
	Schema  string            // the text of the schema
	Rows    []ringward.Fact   // the relationships and attributes that the tenant starts with
	Options []ringward.Option // for the client; a tenant among them is replaced by the test's
	Program string            // the name or path of the server's program, by default "ringward" on PATH
	Address string            // the gRPC address of a running node, to use instead of starting one
}

// Tenant is the tenant of one test.
type Tenant struct {
	ID      string
	Address string // the node's gRPC address, for [ringward.New]
	Client  *ringward.Client
}

// New returns a new tenant with the schema and rows, or fails the test. After the test and its subtests, the client is
// closed and the tenant is deleted. New is safe to call from parallel tests.
func New(t testing.TB, config Config) Tenant {
	t.Helper()
	address, err := config.nodeAddress(t)
	if err != nil {
		t.Fatalf("ringwardtest: %v", err)
	}
	id := "test-" + strings.ToLower(rand.Text())
	timeout := ringward.WithTimeout(callTimeout)
	options := slices.Concat([]ringward.Option{timeout}, config.Options, []ringward.Option{ringward.WithTenant(id)})

	// The set-up has a client of its own, since the test may close its client or give it a short timeout.
	admin := newClient(t, address, options).Using(timeout)
	t.Cleanup(func() {
		t.Helper()
		// A key that may not delete tenants must not fail the test.
		if err := deleteTenant(admin, id); err != nil {
			t.Logf("ringwardtest: cannot delete the tenant %s: %v", id, err)
		}
	})
	if err := config.fill(t.Context(), admin); err != nil {
		t.Fatalf("ringwardtest: %v", err)
	}
	return Tenant{ID: id, Address: address, Client: newClient(t, address, options)}
}

// nodeAddress starts the node if that is needed.
func (c Config) nodeAddress(t testing.TB) (string, error) {
	t.Helper()
	switch {
	case c.Address != "" && c.Program != "":
		return "", fmt.Errorf("set only one of Config.Program (%q) and Config.Address (%q)", c.Program, c.Address)
	case c.Address != "":
		return c.Address, nil
	case c.Program != "":
		return sharedNode(c.Program).address()
	}
	if address := addressFromEnvironment(t); address != "" {
		return address, nil
	}
	return sharedNode("ringward").address()
}

// addressFromEnvironment returns the gRPC address in the variable, or "" if it has none.
func addressFromEnvironment(t testing.TB) string {
	t.Helper()
	address := strings.TrimSpace(os.Getenv(addressVariable))
	// A URL is not an error: a project may set it for its TypeScript tests, and let its Go tests start their own node.
	if lower := strings.ToLower(address); strings.HasPrefix(lower, "http://") || strings.HasPrefix(lower, "https://") {
		t.Logf("ringwardtest: ignoring %s, which is a REST URL; to use that node, set it to the gRPC address, as host:port", addressVariable)
		return ""
	}
	return address
}

// fill writes the schema and the rows to the client's tenant.
func (c Config) fill(ctx context.Context, client *ringward.Client) error {
	if c.Schema != "" {
		if _, err := client.WriteSchema(ctx, c.Schema); err != nil {
			return fmt.Errorf("cannot write Config.Schema: %w", err)
		}
	}
	if err := refuseContradictions(c.Rows); err != nil {
		return err
	}
	for rows := range slices.Chunk(c.Rows, maxRowsPerWrite) {
		if _, err := client.Write(ctx, rows...); err != nil {
			return fmt.Errorf("cannot write Config.Rows: %w", err)
		}
	}
	return nil
}

// refuseContradictions fails if two rows differ only in their times or value. Which of them counts would depend on the
// boundaries of the writes.
func refuseContradictions(rows []ringward.Fact) error {
	seen := map[string]int{}
	for index, row := range rows {
		var key string
		switch row := row.(type) {
		case ringward.Relationship:
			key = row.Entity.Relationship(row.Relation, row.Subject).String() // converts a subject of a generated type
		case ringward.Attribute:
			key = row.Entity.String() + "$" + row.Name
		default:
			return fmt.Errorf("Config.Rows[%d] is a %T; expected a ringward.Relationship or a ringward.Attribute", index, row)
		}
		if earlier, ok := seen[key]; ok && !reflect.DeepEqual(rows[earlier], row) {
			return fmt.Errorf("Config.Rows[%d] and Config.Rows[%d] give %s different times or values; keep one of them", earlier, index, key)
		}
		seen[key] = index
	}
	return nil
}

func deleteTenant(client *ringward.Client, id string) error {
	err := client.DeleteTenant(context.Background(), id) // the test's context ends before its clean-up
	if failure, ok := errors.AsType[*ringward.CallFailed](err); ok && failure.Code == codes.NotFound {
		return nil // a tenant exists only once it has a schema
	}
	return err
}

func newClient(t testing.TB, address string, options []ringward.Option) *ringward.Client {
	t.Helper()
	client, err := ringward.New(address, options...)
	if err != nil {
		t.Fatalf("ringwardtest: %v", err)
	}
	t.Cleanup(func() { client.Close() })
	return client
}
