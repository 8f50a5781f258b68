// These tests need nodes and a database, which tests/sdk/languages/test_go.py starts and names in the environment.
package integration

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"ringward"
	"ringward/integration/schema"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func want[T any](t *testing.T, got, wanted T) {
	t.Helper()
	if !reflect.DeepEqual(got, wanted) {
		t.Fatalf("got %v, want %v", got, wanted)
	}
}

func environment(t *testing.T, name string) string {
	value := os.Getenv(name)
	if value == "" {
		t.Skipf("%s is not set", name)
	}
	return value
}

// newTenant returns a client for a tenant that has only the schema.
func newTenant(t *testing.T) *ringward.Client {
	tenant := rand.Text()
	client := must(ringward.New(environment(t, "TEST_NODE"), ringward.WithTenant(tenant), ringward.WithTimeout(0)))
	t.Cleanup(func() { client.Close() })
	want(t, client.CreateTenant(t.Context(), tenant, "test"), nil)
	must(client.WriteSchema(t.Context(), string(must(os.ReadFile("schema/schema.perm")))))
	return client
}

func TestTypedCalls(t *testing.T) {
	client, ctx, types := newTenant(t), t.Context(), schema.Types
	ann, home, plan, news := schema.User("ann"), schema.Folder("home"), schema.Document("plan"), schema.Document("news")
	shared, sizes := plan.Viewer().Is(home.Viewer()), plan.Sizes().Is([]int{-1 << 31, 1<<31 - 1})
	ended := plan.Blocked().Is(ann).Until(time.Unix(0, 0)) // an empty message on the wire
	must(client.Write(ctx, home.Viewer().Is(ann), shared, sizes, ended, news.Viewer().Is(types.User.Everyone())))

	want(t, client.Require(ctx, ann, plan.View()), nil)
	want(t, client.Require(ctx, home.Viewer(), plan.Viewer()), nil)
	both := []schema.DocumentRef{plan, news}
	want(t, must(ringward.Filter(ctx, client, schema.User("bob"), both, schema.DocumentRef.View)), both[1:])
	want(t, must(ringward.Collect(client.LookupEntities(ctx, ann, types.Document.View()))), []string{"news", "plan"})
	users := must(client.LookupSubjects(ctx, types.User.Subjects(), plan.View()))
	want(t, must(ringward.Collect(users.All())), []string{"ann"})
	want(t, must(client.LookupSubjects(ctx, types.Folder.Viewer().SubjectSets(), plan.View())).IDs, []string{"home"})
	want(t, must(ringward.Collect(client.Relationships(ctx, plan.Viewer().Match()))), []ringward.Relationship{shared})
	want(t, must(ringward.Collect(client.Attributes(ctx, plan.Sizes().Match()))), []ringward.Attribute{sizes})

	_, err := client.LookupFilter(ctx, ann, types.Document.View(), ringward.Limit(1))
	want(t, errors.Is(err, ringward.ErrTooMany), true)
	for _, match := range []ringward.Match{{}, types.Document.Match(), schema.DocumentRef{}.Match()} {
		_, err = client.Delete(ctx, match)
		want(t, err != nil, true)
	}
	_, err = client.Using(ringward.WithTenant("")).WriteSchema(ctx, "entity user {}")
	want(t, err != nil, true)
	want(t, must(client.Delete(ctx, plan.Match())).Deleted, 2)
}

func TestWatchTurnedOff(t *testing.T) {
	client := newTenant(t)
	for _, snapToken := range []string{"", must(client.CurrentToken(t.Context()))} {
		_, err := ringward.Collect(client.WatchWith(t.Context(), snapToken, ringward.Schemas()))
		want(t, strings.Contains(err.Error(), "service.watch.enabled"), true)
	}
}

func TestTLS(t *testing.T) {
	address, folder := environment(t, "TEST_NODE"), environment(t, "TEST_CERTIFICATES")
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(must(os.ReadFile(folder + "/clients.crt")))
	own := []tls.Certificate{must(tls.LoadX509KeyPair(folder+"/tls.crt", folder+"/tls.key"))}
	for config, wanted := range map[*tls.Config]error{
		{RootCAs: roots, Certificates: own}:                          nil,
		{RootCAs: roots, Certificates: own, ServerName: "localhost"}: nil,
		{RootCAs: roots, Certificates: own, ServerName: "other"}:     ringward.ErrUnavailable,
		{RootCAs: roots}:    ringward.ErrUnavailable,
		{Certificates: own}: ringward.ErrUnavailable,
		nil:                 ringward.ErrUnavailable,
	} {
		for _, target := range []string{address, "ipv4:" + address + "," + address} {
			client := must(ringward.New(target, ringward.WithTLS(config), ringward.WithTimeout(0)))
			if _, err := client.WriteSchema(t.Context(), "entity user {}"); !errors.Is(err, wanted) {
				t.Errorf("%s: got %v, want %v", target, err, wanted)
			}
			client.Close()
		}
	}
}
