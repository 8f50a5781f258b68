package ringward

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"

	"ringward/internal/wire"
)

func TestEndOfContextEndsCallsPausesAndTokenFunctions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slowToken := WithTokenFunc(func(ctx context.Context) (string, error) { <-ctx.Done(); return "", ctx.Err() })
		for _, f := range []*fake{newFake(t, hang), newFake(t, replies(busy(time.Minute))), newFake(t, hang, slowToken)} {
			for _, run := range []func(context.Context) error{
				func(ctx context.Context) error { return f.Require(ctx, ann, view) },
				func(ctx context.Context) error { return errorOf(Collect(f.Watch(ctx, ""))) },
				func(ctx context.Context) error { return errorOf(Collect(f.Watch(ctx, "s0"))) },
			} {
				ctx, cancel := context.WithCancel(t.Context())
				time.AfterFunc(time.Second, cancel)
				err := run(ctx)
				wantError(t, err, context.Canceled, "")
				want(t, errors.Is(err, ErrUnavailable), false)

				ctx, cancel = context.WithTimeout(t.Context(), time.Second)
				wantError(t, run(ctx), ErrUnavailable, "")
				cancel()
			}
		}
		err := newFake(t, hang).Using(WithTimeout(time.Second)).Require(t.Context(), ann, view)
		wantError(t, err, context.DeadlineExceeded, "no answer")
	})
}

func TestBudgetLimitsRetriesDuringOverload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, replies(busy(0)))
		flood := func() int32 {
			failures := make(chan error)
			for range 100 {
				go func() { failures <- f.Using(WithTenant("other")).Require(t.Context(), ann, view) }()
			}
			for range 100 {
				wantError(t, <-failures, ErrUnavailable, "")
			}
			return f.calls.Swap(0)
		}
		want(t, flood() > 400, true)
		want(t, flood(), 110)

		wantError(t, errorOf(f.Write(t.Context(), owner)), ErrUnavailable, "")
		want(t, f.calls.Swap(0), 5) // changes have their own budget

		time.Sleep(2 * overloadWindow)
		want(t, flood() > 400, true)
	})
}

func TestFailingTokenFunctionIsAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cause, attempts := errors.New("no issuer"), 0
		f := newFake(t, hang, WithTokenFunc(func(context.Context) (string, error) { attempts++; return "", cause }))
		wantError(t, f.Require(t.Context(), ann, view), ErrUnavailable, "no issuer")
		wantError(t, errorOf(f.Write(t.Context(), owner)), cause, "")
		want(t, attempts, 5+1)
	})
}

func TestInvalidTokenIsNotQuoted(t *testing.T) {
	_, err := New("passthrough:///fake", WithToken("secret\n"))
	wantError(t, err, ErrInvalidValue, "line end")
	want(t, strings.Contains(err.Error(), "secret"), false)
}

func TestHeadersReplaceThoseOfTheContext(t *testing.T) {
	f := newFake(t, func(_ int, stream grpc.ServerStream) error {
		md, _ := metadata.FromIncomingContext(stream.Context())
		return stream.SendMsg(&wire.ApplyResponse{SnapToken: fmt.Sprint(md["authorization"], md["ringward-change-reason"], md["trace"])})
	}, WithToken("key"), WithReason("a+b é\n"))
	ctx := metadata.AppendToOutgoingContext(t.Context(), "authorization", "other", "trace", "7")
	result, _ := f.Write(ctx, owner)
	want(t, result.SnapToken, "[Bearer key] [a%2Bb %C3%A9] [7]")
}

func TestCallsReachEachAddressOfAList(t *testing.T) {
	var addresses []string
	var reached atomic.Int32
	for i := range 2 {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		wantError(t, err, nil, "")
		serve(t, listener, func(_ any, stream grpc.ServerStream) error { reached.Or(1 << i); return stream.SendMsg(allowed) })
		addresses = append(addresses, listener.Addr().String())
	}
	for _, form := range []string{"ipv4:%s,%s", "ipv4:%s, %s", " ipv4: %s ,\n\t%s\n", "ipv4:///,%s,,%s,"} {
		reached.Store(0)
		client := connect(t, fmt.Sprintf(form, addresses[0], addresses[1]))
		for calls := 0; reached.Load() != 0b11 && calls < 100_000; calls++ {
			wantError(t, client.Require(t.Context(), ann, view), nil, "")
		}
		want(t, reached.Load(), 0b11)
	}
}

// New does not connect, so these names are never resolved.
func TestMalformedAddressListsAreRefused(t *testing.T) {
	for _, address := range []string{
		"ipv4:", "ipv4: , ", "ipv4:a:1,b", "ipv4:a:1,b:", "ipv4:a:1,b:0", "ipv4:a:1,b:65536", "ipv4:a:1,b: 2", "ipv4:a:1,b :2",
		"ipv4:a:1 b:2", "ipv4:a:1;b:2", "ipv4:a:1,ipv4:b:2", "ipv4:a:1,http://b:2", "ipv4:a:1,\u200bb:2", "ipv6:[::1]:1,::1:2",
		"a:1,b:2", "a:1, b:2", "[::1]:1 [::1]:2", " ",
	} {
		if _, err := New(address); !errors.Is(err, ErrInvalidValue) {
			t.Errorf("%q: got %v", address, err)
		}
	}
	for _, address := range []string{"ipv6:[::1]:1, [::1]:2", "ipv4::1", "unix:/run/a,b.sock", "custom:///a:1,b:2", "custom:a:1,b:2"} {
		connect(t, address)
	}
}

func TestPagesOfProxiesAreErrors(t *testing.T) {
	for code, kind := range map[int]error{200: nil, 413: ErrTooLarge, 500: ErrUnavailable, 502: ErrUnavailable} {
		proxy := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(code)
			fmt.Fprint(w, "<html></html>")
		}))
		proxy.Config.Protocols = new(http.Protocols)
		proxy.Config.Protocols.SetUnencryptedHTTP2(true)
		proxy.Start()
		t.Cleanup(proxy.Close)
		_, err := connect(t, proxy.Listener.Addr().String()).Write(t.Context(), owner)
		want(t, err != nil, true)
		want(t, failureIn(err).kind, kind)
	}
}

func TestMalformedResponsesAreErrors(t *testing.T) {
	ctx := t.Context()
	from := func(reply any) *fake { return newFake(t, replies(reply)) }
	empty, questions := from(&wire.Entity{}), []Question{{ann, view}, {ann, view}}
	decide := func(results ...*wire.ItemResult) error {
		return errorOf(from(&wire.DecideResponse{Results: results}).CheckMany(ctx, questions))
	}
	noVerdict := from(&wire.PermissionSubjectPermissionResponse{Results: map[string]wire.CheckResult{"view": 7}})
	filter := func(operator wire.Condition_Operator) error {
		all := &wire.Condition{Operator: wire.Condition_OPERATOR_ALL, Operands: []*wire.Condition{{Operator: operator}}}
		return errorOf(from(&wire.FilterResponse{Condition: all}).LookupFilter(ctx, ann, documents))
	}
	samePage := from(&wire.PermissionLookupEntityResponse{ContinuousToken: "a"})
	noTuple := from(&wire.ReadRelationshipsResponse{Relationships: []*wire.Relationship{{}}})
	noValue := from(&wire.AttributeReadResponse{Attributes: []*wire.Attribute{{Attribute: "size"}}})
	for text, err := range map[string]error{
		"CHECK_RESULT_UNSPECIFIED": empty.Require(ctx, ann, view),
		"unknown verdict":          errorOf(empty.Explain(ctx, ann, view)),
		"returned no snap token":   errorOf(empty.Write(ctx, owner)),
		"no version":               errorOf(empty.WriteSchema(ctx, "")),
		"creation":                 empty.CreateTenant(ctx, "a", "a"),
		"deletion":                 empty.DeleteTenant(ctx, "a"),
		"OPERATOR_UNSPECIFIED":     errorOf(empty.LookupFilter(ctx, ann, documents)),
		"watch has no snap token":  errorOf(Collect(empty.Watch(ctx, "s0"))),
		"1 results for 2":          decide(&wire.ItemResult{Can: allowed.Can}),
		"verdict 9":                decide(&wire.ItemResult{Can: allowed.Can}, &wire.ItemResult{Can: 9}),
		"0 results for 2":          decide(),
		"verdict CHECK_RESULT_UNS": decide(&wire.ItemResult{Can: allowed.Can}, &wire.ItemResult{}),
		"verdict 7":                errorOf(noVerdict.Permissions(ctx, ann, plan)),
		"count has no snap token":  errorOf(empty.Count(ctx, Match{})),
		"read has no snap token":   errorOf(empty.CurrentToken(ctx)),
		"in an expansion":          errorOf(empty.Expand(ctx, view)),
		"operator 9":               filter(9),
		"NOT with 0":               filter(wire.Condition_OPERATOR_NOT),
		"repeats the page":         errorOf(Collect(samePage.LookupEntities(ctx, ann, documents))),
		"incomplete relationship":  errorOf(Collect(noTuple.Relationships(ctx, Match{}))),
		`"size"`:                   errorOf(Collect(noValue.Attributes(ctx, Match{}))),
		"operation 9":              errorOf(Collect(from(feed("s1", 9, false)).Watch(ctx, "s0"))),
	} {
		if failure := failureIn(err); failure.Code != codes.DataLoss || !strings.Contains(failure.Message, text) {
			t.Errorf("got %v, want %q", err, text)
		}
	}
}
