package ringward

import (
	"cmp"
	"context"
	"errors"
	"io"
	"iter"
	"log/slog"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"ringward/internal/wire"
)

// idleTimeout exceeds the 30 s between heartbeats. Pings miss a frozen node behind a proxy, which answers them.
const idleTimeout = 45 * time.Second

// Commit is what one transaction changed.
type Commit struct {
	SnapToken string // pass it to [Client.Watch] to continue after this commit
	Written   []Fact // what holds now, with its times
	Deleted   []Fact
	Pending   []Relationship // stored, and starting later
}

// Watch yields each commit after the snap token, once and in order, until the context ends. For "", it begins when the
// loop does.
//
// It reconnects after outages, and when a token of [WithTokenFunc] expires; it logs repeated failures with [slog].
// An outage ends it only while it has no snap token to resume from.
func (c *Client) Watch(ctx context.Context, snapToken string) iter.Seq2[Commit, error] {
	return func(yield func(Commit, error) bool) {
		w := watcher{client: c, snapToken: snapToken, yield: yield}
		if err := w.run(ctx); err != nil {
			yield(Commit{}, err)
		}
	}
}

// watcher is one loop over Watch. Its methods run and follow return nil when the caller leaves the loop.
type watcher struct {
	client    *Client
	snapToken string
	failures  int // since the last complete message
	silences  int // among these; each doubles the idle timeout, since a huge commit may take longer
	yield     func(Commit, error) bool
}

func (w *watcher) run(ctx context.Context) error {
	if w.snapToken == "" {
		// An empty write returns the present state. A key that may not write gets it from the first message.
		request := &wire.DataWriteRequest{TenantId: w.client.tenant, Metadata: &wire.DataWriteRequestMetadata{}}
		var response wire.DataWriteResponse
		write := call{method: "/base.v1.Data/Write", request: request, response: &response, budget: new(retryBudget)}
		if err := w.client.invoke(ctx, write); errors.Is(err, ErrUnavailable) {
			return err
		}
		w.snapToken = response.SnapToken
	}
	for ; ; w.failures++ {
		err := w.follow(ctx)
		if err == nil {
			return nil
		}
		w.snapToken = cmp.Or(w.snapToken, resumeToken(err))
		if w.snapToken == "" || !w.canResume(err) {
			return err
		}
		if err := w.client.sleep(ctx, jittered(pauses[min(w.failures, len(pauses)-1)])); err != nil {
			return err
		}
		if w.failures > 0 {
			slog.WarnContext(ctx, "ringward: resuming a watch", "error", err)
		}
	}
}

// follow yields the commits of one stream.
func (w *watcher) follow(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := w.open(ctx)
	if err != nil {
		return err
	}
	var changes []*wire.FeedChange
	for {
		var response wire.FeedResponse
		watchdog := time.AfterFunc(idleTimeout<<w.silences, cancel)
		hasWatchdog := w.snapToken != "" || !watchdog.Stop() // without a token, there is no point to resume from
		if err := stream.RecvMsg(&response); hasWatchdog && !watchdog.Stop() {
			w.silences++
			return &CallFailed{Code: codes.DeadlineExceeded, Message: w.client.address + " sent no heartbeat", kind: ErrUnavailable}
		} else if err == io.EOF {
			return &CallFailed{Code: codes.Unavailable, Message: w.client.address + " ended the stream", kind: ErrUnavailable}
		} else if err != nil {
			return w.client.failureOf(ctx, err)
		}
		if response.Changes.GetSnapToken() == "" {
			return invalidResponse("a message of the watch has no snap token")
		}
		w.snapToken = response.Changes.SnapToken // of the state before the transaction, while that is incomplete
		changes = append(changes, response.Changes.DataChanges...)
		if response.Changes.Incomplete {
			continue
		}
		if len(changes) > 0 {
			if commit, err := decodeCommit(w.snapToken, changes); err != nil || !w.yield(commit, nil) {
				return err
			}
		}
		changes, w.failures, w.silences = nil, 0, 0
	}
}

func (w *watcher) open(ctx context.Context) (grpc.ClientStream, error) {
	ctx, err := w.client.withHeaders(ctx, false)
	if err != nil {
		return nil, err
	}
	stream, err := w.client.conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, "/ringward.v1.Feed/Watch")
	if err == nil {
		err = stream.SendMsg(&wire.WatchRequest{TenantId: w.client.tenant, SnapToken: w.snapToken})
	}
	if err == nil {
		err = stream.CloseSend()
	}
	if err != nil {
		return nil, w.client.failureOf(ctx, err)
	}
	return stream, nil
}

func (w *watcher) canResume(err error) bool {
	switch failureIn(err).Code {
	case codes.Unauthenticated: // the token has expired, unless it was refused from the start
		return w.client.tokenFunc != nil && resumeToken(err) != ""
	case codes.Canceled: // by a proxy, unless the context ended or the client was closed
		return strings.Contains(err.Error(), "RST_STREAM")
	}
	return errors.Is(err, ErrUnavailable)
}

func decodeCommit(snapToken string, changes []*wire.FeedChange) (Commit, error) {
	commit := Commit{SnapToken: snapToken}
	for _, change := range changes {
		fact, err := decodeChangedFact(change)
		relationship, isRelationship := fact.(Relationship)
		switch {
		case err != nil:
			return Commit{}, err
		case change.Operation == wire.FeedChange_OPERATION_CREATE:
			commit.Written = append(commit.Written, fact)
		case change.Operation == wire.FeedChange_OPERATION_DELETE:
			commit.Deleted = append(commit.Deleted, fact)
		case change.Operation == wire.FeedChange_OPERATION_SCHEDULE && isRelationship:
			commit.Pending = append(commit.Pending, relationship)
		default:
			return Commit{}, invalidResponse("unknown operation %v on %v", change.Operation, fact)
		}
	}
	return commit, nil
}
