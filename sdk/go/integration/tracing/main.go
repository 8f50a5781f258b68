// Tracing calls a node from inside traces, and prints its own spans as lines of JSON.
//
// tests/sdk/languages/test_go_tracing.py compares them with the spans that the node exports.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"sync"
	"sync/atomic"

	"go.opentelemetry.io/contrib/instrumentation/google.golang.org/grpc/otelgrpc"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/propagation"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"ringward"
	"ringward/integration/schema"
)

const concurrentChecks = 20

var ann, plan = schema.User("ann"), schema.Document("plan")

func main() {
	address := os.Args[1]
	recorder := tracetest.NewSpanRecorder()
	otel.SetTracerProvider(sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(recorder)))
	handler := grpc.WithStatsHandler(otelgrpc.NewClientHandler())

	// This must come first: a global propagator, once set, also applies to the handlers that exist.
	forgetful := must(ringward.New(address, ringward.WithDialOptions(handler), ringward.WithTimeout(0)))
	traced("no propagator", func(ctx context.Context) {
		must(forgetful.WriteSchema(ctx, string(must(os.ReadFile("schema/schema.perm")))))
	})

	// The reason, and the token further down, make the client set headers of its own.
	client := must(connect(address)).Using(ringward.WithTimeout(0), ringward.WithReason("traced"))
	before := must(client.CurrentToken(context.Background()))
	traced("write", func(ctx context.Context) { must(client.Write(ctx, plan.Viewer().Is(ann))) })
	traced("check", func(ctx context.Context) { must(client.Check(ctx, ann, plan.View())) })
	traced("lookup", func(ctx context.Context) {
		must(ringward.Collect(client.LookupEntities(ctx, ann, schema.Types.Document.View())))
	})
	traced("watch", func(ctx context.Context) {
		for commit, err := range client.Watch(ctx, before) {
			must(commit, err)
			break
		}
	})

	options := ringward.WithDialOptions(handler, grpc.WithUnaryInterceptor(loseFirstReply()))
	unlucky := must(ringward.New(address, options, ringward.WithToken("key"), ringward.WithTimeout(0)))
	traced("retry", func(ctx context.Context) { must(unlucky.Check(ctx, ann, plan.View())) })

	var checks sync.WaitGroup
	for i := range concurrentChecks {
		// Pairs of checks are identical, so that the node may answer both with one evaluation.
		document := schema.Document(fmt.Sprint(i / 2))
		checks.Go(func() {
			traced(fmt.Sprint("concurrent ", i), func(ctx context.Context) { must(client.Check(ctx, ann, document.View())) })
		})
	}
	checks.Wait()

	for _, span := range recorder.Started() { // gRPC ends the span of a watch in the background
		json.NewEncoder(os.Stdout).Encode(map[string]any{
			"name": span.Name(), "trace": span.SpanContext().TraceID(),
			"id": span.SpanContext().SpanID(), "parent": span.Parent().SpanID(),
		})
	}
}

// connect has the code that the manual shows.
func connect(address string) (*ringward.Client, error) {
	otel.SetTextMapPropagator(propagation.TraceContext{})
	client, err := ringward.New(address, ringward.WithDialOptions(grpc.WithStatsHandler(otelgrpc.NewClientHandler())))
	return client, err
}

// traced runs the calls in a new trace.
func traced(name string, calls func(context.Context)) {
	ctx, span := otel.Tracer("app").Start(context.Background(), name)
	defer span.End()
	calls(ctx)
}

// loseFirstReply reports an outage for the first call, after the node has answered it.
func loseFirstReply() grpc.UnaryClientInterceptor {
	var hasLost atomic.Bool
	return func(
		ctx context.Context, method string, request, reply any,
		conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption,
	) error {
		err := invoke(ctx, method, request, reply, conn, options...)
		if err == nil && !hasLost.Swap(true) {
			return status.Error(codes.Unavailable, "connection reset")
		}
		return err
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
