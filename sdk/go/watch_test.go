package ringward

import (
	"fmt"
	"iter"
	"log"
	"strings"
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
			var request wire.FeedRequest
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

func start(warnings ...string) *wire.FeedResponse {
	return &wire.FeedResponse{Changes: &wire.FeedCommit{SnapToken: "s0"}, Start: &wire.FeedStart{Warnings: warnings}}
}

func captureLog(t *testing.T) *strings.Builder {
	var logged strings.Builder
	previous := log.Writer()
	log.SetOutput(&logged)
	t.Cleanup(func() { log.SetOutput(previous) })
	return &logged
}

func TestStartNeitherResetsTheBackoffNorRepeatsWarnings(t *testing.T) {
	logged := captureLog(t)
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, func(number int, stream grpc.ServerStream) error {
			stream.SendMsg(start("no schema"))
			if number > 20 {
				return stream.SendMsg(feed("s1", wire.FeedChange_OPERATION_DELETE, false))
			}
			return nil
		})
		began := time.Now()
		for commit := range f.Watch(t.Context(), "s0") {
			want(t, commit.SnapToken, "s1")
			break
		}
		want(t, time.Since(began) > 8*time.Second, true)
	})
	want(t, strings.Count(logged.String(), "no schema"), 1)
}

func TestStartDoesNotResetTheIdleTime(t *testing.T) {
	captureLog(t)
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, func(number int, stream grpc.ServerStream) error {
			time.Sleep(idleTimeout - time.Second)
			stream.SendMsg(start())
			time.Sleep(idleTimeout - time.Second)
			stream.SendMsg(feed(fmt.Sprint("s", number), wire.FeedChange_OPERATION_DELETE, false))
			return hang(number, stream)
		})
		for commit := range f.Watch(t.Context(), "s0") {
			want(t, commit.SnapToken, "s2")
			break
		}
	})
}

func TestEventsWithoutChangesComeOnlyOnRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		events := func(options ...WatchOption) (all string) {
			f := newFake(t, func(_ int, stream grpc.ServerStream) error {
				stream.SendMsg(start())
				for i, version := range []string{"v1", "", "v1", "v2"} {
					stream.SendMsg(&wire.FeedResponse{Changes: &wire.FeedCommit{SnapToken: fmt.Sprint("s", i+1)}, SchemaVersion: version})
				}
				stream.SendMsg(feed("s5", wire.FeedChange_OPERATION_DELETE, false))
				return noMethod
			})
			for event := range f.WatchWith(t.Context(), "s0", options...) {
				all += event.SnapToken + event.SchemaVersion + " "
				time.Sleep(2 * idleTimeout) // a slow caller is no silence of the node
			}
			return strings.TrimSpace(all)
		}
		want(t, events(), "s5")
		want(t, events(Heartbeats()), "s0 s1 s2 s3 s4 s5")
		want(t, events(Schemas()), "s1v1 s4v2 s5")
	})
}

func TestWatchWithAReadOnlyKeyLeavesAStreamThatNeverStarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, func(number int, stream grpc.ServerStream) error {
			switch method, _ := grpc.MethodFromServerStream(stream); {
			case strings.HasSuffix(method, "/Write"):
				return refusal(codes.PermissionDenied, "PermissionDenied")
			case strings.HasSuffix(method, "/Read"):
				return stream.SendMsg(&wire.ReadRelationshipsResponse{SnapToken: "s0"})
			}
			time.Sleep(idleTimeout + time.Second)
			return stream.SendMsg(feed(fmt.Sprint("s", number), wire.FeedChange_OPERATION_DELETE, false))
		})
		for commit := range f.Watch(t.Context(), "") {
			want(t, commit.SnapToken, "s4")
			break
		}
	})
}
