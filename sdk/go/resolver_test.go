package ringward

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/resolver"
)

// slowDNS is a builder, its resolvers and their connection. A lookup takes 9 s, and the second one fails.
type slowDNS struct {
	resolver.Builder
	resolver.Resolver
	resolver.ClientConn
	lookups, closed atomic.Int32
}

func (d *slowDNS) Build(_ resolver.Target, conn resolver.ClientConn, _ resolver.BuildOptions) (resolver.Resolver, error) {
	if d.lookups.Add(1) == 2 {
		time.AfterFunc(9*time.Second, func() { conn.ReportError(errors.New("timeout")) })
	} else {
		time.AfterFunc(9*time.Second, func() { conn.UpdateState(resolver.State{}) })
	}
	return d, nil
}

func (d *slowDNS) Close()                           { d.closed.Add(1) }
func (d *slowDNS) ReportError(error)                {}
func (d *slowDNS) UpdateState(resolver.State) error { return nil }

func TestNameIsResolvedAgainOnlyAfterAFailureAndOneLookupAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dns := &slowDNS{}
		r, _ := promptDNS{dns}.Build(resolver.Target{}, dns, resolver.BuildOptions{})
		r.ResolveNow(resolver.ResolveNowOptions{})
		for _, lookups := range []int32{1, 2, 3, 3, 3} {
			time.Sleep(9500 * time.Millisecond)
			want(t, dns.lookups.Load(), lookups)
		}
		r.Close()
		synctest.Wait()
		want(t, dns.closed.Load(), 3)
	})
}
