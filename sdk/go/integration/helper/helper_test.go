//go:build helper

// These tests use ringwardtest as an application does. tests/sdk/languages/test_go_helper.py runs them with the
// server on PATH. It expects those named TestFails… to fail, so the build tag keeps them out of a plain go test.
package helper

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"

	"ringward"
	"ringward/ringwardtest"
)

const schema = "entity user {}\nentity document { relation viewer @user }"

var (
	ann  = ringward.Entity{Type: "user", ID: "ann"}
	plan = ringward.Entity{Type: "document", ID: "plan"}
)

func config(rows ...ringward.Fact) ringwardtest.Config {
	config := ringwardtest.Config{Schema: schema, Rows: rows}
	config.Program = os.Getenv("TEST_PROGRAM")
	config.Address = os.Getenv("TEST_NODE")
	if token := os.Getenv("TEST_TOKEN"); token != "" {
		config.Options = append(config.Options, ringward.WithToken(token))
	}
	return config
}

func wantRows(t *testing.T, client *ringward.Client, wanted int) {
	t.Helper()
	rows, err := ringward.Collect(client.Relationships(t.Context(), ringward.Match{}.EntityType("document")))
	if err != nil || len(rows) != wanted {
		t.Fatalf("got %d rows and the error %v, want %d rows", len(rows), err, wanted)
	}
}

func TestParallelTestsHaveTheirOwnTenants(t *testing.T) {
	for i := range 8 {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			t.Parallel()
			tenant := ringwardtest.New(t, config(plan.Relationship("viewer", ann)))
			t.Log("node:", tenant.Address)
			if _, err := tenant.Client.Write(t.Context(), plan.Relationship("viewer", ringward.Entity{Type: "user", ID: fmt.Sprint(i)})); err != nil {
				t.Fatal(err)
			}
			wantRows(t, tenant.Client, 2)
		})
	}
}

func TestTheTenantLastsUntilTheEndOfItsTest(t *testing.T) {
	config := config(plan.Relationship("viewer", ann))
	var tenant ringwardtest.Tenant
	var own *ringward.Client
	t.Run("owner", func(t *testing.T) {
		tenant = ringwardtest.New(t, config)
		var err error
		if own, err = ringward.New(tenant.Address, append(config.Options, ringward.WithTenant(tenant.ID), ringward.WithTimeout(0))...); err != nil {
			t.Fatal(err)
		}
		t.Run("subtest", func(t *testing.T) {
			t.Parallel()
			wantRows(t, own, 1)
			wantRows(t, tenant.Client, 1)
		})
	})
	defer own.Close()
	if _, err := own.ReadSchema(t.Context(), ""); err == nil || errors.Is(err, ringward.ErrUnavailable) {
		t.Errorf("the tenant was not deleted: %v", err)
	}
	if tenant.Client.Close() == nil {
		t.Error("the client was not closed")
	}
}

func TestOptionsReachTheClientButKeepItsTenant(t *testing.T) {
	var lastMethod string
	record := func(
		ctx context.Context, method string, request, reply any,
		conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption,
	) error {
		lastMethod = method
		return invoke(ctx, method, request, reply, conn, options...)
	}
	config := config(plan.Relationship("viewer", ann))
	config.Options = append(config.Options,
		ringward.WithTenant("other"), ringward.WithTimeout(time.Nanosecond), ringward.WithDialOptions(grpc.WithUnaryInterceptor(record)))
	tenant := ringwardtest.New(t, config)
	if _, err := tenant.Client.Check(t.Context(), ann, plan.Permission("viewer")); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v, want a timeout", err)
	}
	if lastMethod != "/base.v1.Permission/Check" {
		t.Errorf("the interceptor last saw %q", lastMethod)
	}
	wantRows(t, tenant.Client.Using(ringward.WithTimeout(0), ringward.WithTenant(tenant.ID)), 1)
}

func TestRowsMayExceedOneWrite(t *testing.T) {
	var rows []ringward.Fact
	for i := range 1001 {
		rows = append(rows, ringward.Entity{Type: "document", ID: fmt.Sprint(i)}.Relationship("viewer", ann))
	}
	wantRows(t, ringwardtest.New(t, config(rows...)).Client, len(rows))
}

func TestTheSchemaIsOptional(t *testing.T) {
	config := config()
	config.Schema = ""
	if _, err := ringwardtest.New(t, config).Client.WriteSchema(t.Context(), schema); err != nil {
		t.Fatal(err)
	}
}

func TestTheNodeSurvivesGarbageCollection(t *testing.T) {
	for range 5 {
		wantRows(t, ringwardtest.New(t, config()).Client, 0)
		runtime.GC()
	}
}

func TestStart(t *testing.T) {
	t.Chdir(t.TempDir())
	wantRows(t, ringwardtest.New(t, config()).Client, 0)
}

func TestFailsWithABadSchema(t *testing.T) {
	ringwardtest.New(t, ringwardtest.Config{Schema: "entity user {}\nentity document { relation viewer @usr }"})
}

func TestFailsWithABadRow(t *testing.T) {
	ringwardtest.New(t, config(plan.Relationship("viewer", ann), plan.Relationship("veiwer", ann)))
}

func TestFailsWithAMalformedRow(t *testing.T) {
	ringwardtest.New(t, config(plan.Relationship("viewer", ringward.Entity{Type: "user", ID: "a b"})))
}

func TestFailsWithTwoValuesOfAnAttribute(t *testing.T) {
	public := ringward.Attribute{Entity: plan, Name: "public", Value: true}
	ringwardtest.New(t, config(public, public, ringward.Attribute{Entity: plan, Name: "public", Value: false}))
}

func TestFailsWithTwoPeriodsInDifferentWrites(t *testing.T) {
	viewer := plan.Relationship("viewer", ann)
	others := slices.Repeat([]ringward.Fact{plan.Relationship("viewer", ringward.Entity{Type: "user", ID: "bob"})}, 1000)
	ringwardtest.New(t, config(slices.Concat([]ringward.Fact{viewer}, others, []ringward.Fact{viewer.From(time.Now())})...))
}

func TestFailsWithRowsButNoSchema(t *testing.T) {
	ringwardtest.New(t, ringwardtest.Config{Rows: []ringward.Fact{plan.Relationship("viewer", ann)}})
}

func TestFailsWithAProgramAndAnAddress(t *testing.T) {
	ringwardtest.New(t, ringwardtest.Config{Program: "ringward", Address: "127.0.0.1:1"})
}

// TestEnding waits with a running node for the end of its input, and then ends as the input says.
func TestEnding(t *testing.T) {
	ringwardtest.New(t, config())
	fmt.Println("waiting")
	switch ending, _ := io.ReadAll(os.Stdin); string(ending) {
	case "panic":
		panic("on purpose")
	case "fail":
		t.Fatal("on purpose")
	case "outlive the node":
		for { // until the helper has seen the exit; without a schema, it makes no call that could fail sooner
			ringwardtest.New(t, ringwardtest.Config{})
			time.Sleep(10 * time.Millisecond)
		}
	}
}
