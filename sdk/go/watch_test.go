package ringward

import (
	"fmt"
	"iter"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"ringward/internal/wire"
)

func feed(snapToken string, operation wire.FeedChange_Operation, incomplete bool) *wire.FeedResponse {
	changes := []*wire.FeedChange{{Operation: operation, Type: &wire.FeedChange_Tuple{Tuple: new(encoder).tuple(owner)}}}
	return &wire.FeedResponse{Changes: &wire.FeedCommit{SnapToken: snapToken, DataChanges: changes, Incomplete: incomplete}}
}

func TestWatchResumesAfterHalfACommitAndAfterSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, func(number int, stream grpc.ServerStream) error {
			var request wire.WatchRequest
			stream.RecvMsg(&request)
			stream.SendMsg(feed(request.SnapToken, wire.FeedChange_OPERATION_CREATE, true))
			if number == 1 {
				return nil
			}
			stream.SendMsg(feed(request.SnapToken+"+", wire.FeedChange_OPERATION_CREATE, false))
			return hang(number, stream)
		})
		next, stop := iter.Pull2(f.Watch(t.Context(), "s"))
		defer stop()
		for _, snapToken := range []string{"s+", "s++"} {
			commit, err, _ := next()
			wantError(t, err, nil, "")
			want(t, commit.SnapToken, snapToken)
			want(t, len(commit.Written), 2)
			f.lastConn.Load().isMuted.Store(true)
		}
		f.Close()
		_, err, _ := next()
		want(t, failureIn(err).Code, codes.Canceled)
	})
}

func TestLeavingTheLoopEndsTheStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ended := make(chan error, 1)
		f := newFake(t, func(number int, stream grpc.ServerStream) error {
			stream.SendMsg(feed("s1", wire.FeedChange_OPERATION_DELETE, false))
			ended <- hang(number, stream)
			return nil
		})
		for commit := range f.Watch(t.Context(), "s0") {
			want[Fact](t, commit.Deleted[0], owner)
			break
		}
		synctest.Wait()
		want(t, len(ended), 1)
	})
}

func TestWatchLeavesAStreamWithoutHeartbeatsAlthoughPingsAreAnswered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, func(number int, stream grpc.ServerStream) error {
			time.Sleep(idleTimeout + time.Second)
			stream.SendMsg(feed(fmt.Sprint("s", number), wire.FeedChange_OPERATION_DELETE, false))
			return hang(number, stream)
		})
		for commit := range f.Watch(t.Context(), "s0") {
			want(t, commit.SnapToken, "s2")
			break
		}
	})
}
