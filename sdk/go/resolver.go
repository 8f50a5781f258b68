package ringward

import (
	"context"
	"time"

	"google.golang.org/grpc/resolver"
)

const minResolutionInterval = time.Second

// promptDNS wraps gRPC's DNS resolver, which waits 30 s between two lookups: long enough for all nodes to be replaced.
// That interval can be changed only for the whole process. But a new resolver looks up its name at once, so each
// lookup gets a new one.
type promptDNS struct{ resolver.Builder }

func (b promptDNS) Build(target resolver.Target, conn resolver.ClientConn, options resolver.BuildOptions) (resolver.Resolver, error) {
	r := &promptResolver{ClientConn: conn, answered: make(chan struct{}, 1), wanted: make(chan struct{}, 1)}
	build := func() (resolver.Resolver, error) { return b.Builder.Build(target, r, options) }
	first, err := build()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	r.cancel = cancel
	go r.run(ctx, first, build)
	return r, nil
}

// promptResolver is the resolver that the connection sees, and the connection that gRPC's resolvers see.
type promptResolver struct {
	resolver.ClientConn
	answered chan struct{} // a lookup has ended
	wanted   chan struct{} // a connection or a lookup has failed
	cancel   context.CancelFunc
}

func (r *promptResolver) ResolveNow(resolver.ResolveNowOptions) { notify(r.wanted) }

func (r *promptResolver) Close() { r.cancel() }

func (r *promptResolver) UpdateState(state resolver.State) error {
	defer notify(r.answered)
	err := r.ClientConn.UpdateState(state)
	if err != nil { // the name has no addresses
		notify(r.wanted)
	}
	return err
}

func (r *promptResolver) ReportError(err error) {
	defer notify(r.answered)
	r.ClientConn.ReportError(err)
	notify(r.wanted)
}

func (r *promptResolver) run(ctx context.Context, current resolver.Resolver, build func() (resolver.Resolver, error)) {
	defer func() { current.Close() }()
	// Wait for the answer first: closing a resolver cancels its lookup, so a slow one would never end.
	for await(ctx, r.answered) && await(ctx, time.After(minResolutionInterval)) && await(ctx, r.wanted) {
		next, err := build()
		if err != nil {
			r.ReportError(err)
			continue
		}
		current.Close()
		current = next
	}
}

func notify(events chan<- struct{}) {
	select {
	case events <- struct{}{}:
	default:
	}
}

// await reports whether an event came before the context ended.
func await[T any](ctx context.Context, events <-chan T) bool {
	select {
	case <-events:
		return true
	case <-ctx.Done():
		return false
	}
}
