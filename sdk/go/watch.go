package ringward

import (
	"cmp"
	"context"
	"errors"
	"io"
	"iter"
	"log/slog"
	"slices"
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

// Event is a commit of [Client.WatchWith]. With [Heartbeats] or [Schemas], it may have no changes.
type Event struct {
	Commit
	SchemaVersion string // the tenant's newest, if [Schemas] reports one
}

// WatchOption is [EntityTypes], [Relations], [Schemas] or [Heartbeats].
type WatchOption interface{ modifyWatch(*watcher) }

type watchOption func(*watcher)

func (o watchOption) modifyWatch(w *watcher)     { o(w) }
func (o RelationsOption) modifyWatch(w *watcher) { w.setNames(&w.relations, "Relations", o.names) }

// EntityTypes selects the relationships and attributes of these entity types. An empty list is refused.
func EntityTypes(names ...string) WatchOption {
	names = slices.Clone(names)
	return watchOption(func(w *watcher) { w.setNames(&w.entityTypes, "EntityTypes", names) })
}

// Schemas adds an event without changes for the tenant's newest schema version: at the start, and when it is another.
func Schemas() WatchOption { return watchOption(func(w *watcher) { w.wantsSchemas = true }) }

// Heartbeats adds events without changes: on connecting, and about every 30 s of silence. Save their tokens too, since
// that of a quiet tenant's last commit expires with garbage collection.
func Heartbeats() WatchOption { return watchOption(func(w *watcher) { w.wantsHeartbeats = true }) }

// Watch yields each commit after the snap token, once and in order, until the context ends. For "", it begins when the
// loop does.
//
// It reconnects after outages, and when a token of [WithTokenFunc] expires; it logs repeated failures with [slog],
// and the node's warnings, such as that the tenant has no schema. An outage ends it only while it has no snap token to
// resume from.
func (c *Client) Watch(ctx context.Context, snapToken string) iter.Seq2[Commit, error] {
	return func(yield func(Commit, error) bool) {
		for event, err := range c.WatchWith(ctx, snapToken) {
			if !yield(event.Commit, err) {
				return
			}
		}
	}
}

// WatchWith is [Client.Watch] with options.
func (c *Client) WatchWith(ctx context.Context, snapToken string, options ...WatchOption) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		w := watcher{client: c, snapToken: snapToken, warned: map[string]bool{}, yield: yield}
		for _, option := range options {
			option.modifyWatch(&w)
		}
		if w.err != nil {
			yield(Event{}, w.err)
		} else if err := w.run(ctx); err != nil {
			yield(Event{}, err)
		}
	}
}

// watcher is one loop over a watch. Its methods run and follow return nil when the caller leaves the loop.
type watcher struct {
	encoder
	entityTypes, relations        []string
	wantsSchemas, wantsHeartbeats bool

	client        *Client
	snapToken     string
	schemaVersion string // the last one reported
	warned        map[string]bool
	failures      int // since the last complete message other than a start
	silences      int // among these; each doubles the idle timeout, since a huge commit may take longer
	yield         func(Event, error) bool
}

func (w *watcher) run(ctx context.Context) error {
	if w.snapToken == "" {
		var err error
		// After a refusal, the first message gives the token.
		if w.snapToken, err = w.presentToken(ctx); errors.Is(err, ErrUnavailable) {
			return err
		}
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

// presentToken returns the token of an empty write, or of an exact read if the key may not write.
func (w *watcher) presentToken(ctx context.Context) (string, error) {
	request := &wire.DataWriteRequest{TenantId: w.client.tenant, Metadata: &wire.DataWriteRequestMetadata{}}
	var response wire.DataWriteResponse
	write := call{method: "/base.v1.Data/Write", request: request, response: &response, budget: new(retryBudget)}
	if err := w.client.invoke(ctx, write); err == nil || errors.Is(err, ErrUnavailable) {
		return response.SnapToken, err
	}
	return w.client.CurrentToken(withStaleness(ctx, "0"))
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
	var idle time.Duration
	for {
		began, hadToken := time.Now(), w.snapToken != ""
		response, err := w.receive(ctx, stream, idle, cancel)
		if err != nil {
			return err
		}
		if response.Changes.GetSnapToken() == "" {
			return invalidResponse("a message of the watch has no snap token")
		}
		idle = 0
		w.snapToken = response.Changes.SnapToken // of the state before the transaction, while that is incomplete
		changes = append(changes, response.Changes.DataChanges...)
		if response.Changes.Incomplete {
			continue
		}
		if response.Start != nil { // no sign of progress: a node that fails on the next commit sends it every time
			if hadToken { // else the idle timeout has not begun
				idle = time.Since(began)
			}
			w.warn(ctx, response.Start.Warnings)
		} else {
			w.failures, w.silences = 0, 0
		}
		if goesOn, err := w.report(changes, response.SchemaVersion); !goesOn {
			return err
		}
		changes = nil
	}
}

// receive returns the next message. It cancels the stream at the idle timeout, of which a part may have been used.
func (w *watcher) receive(ctx context.Context, stream grpc.ClientStream, used time.Duration, cancel func()) (*wire.FeedResponse, error) {
	var response wire.FeedResponse
	watchdog := time.AfterFunc(idleTimeout<<w.silences-used, cancel)
	hasWatchdog := w.snapToken != "" || !watchdog.Stop() // without a token, there is no point to resume from
	if err := stream.RecvMsg(&response); hasWatchdog && !watchdog.Stop() {
		w.silences++
		return nil, &CallFailed{Code: codes.DeadlineExceeded, Message: w.client.address + " sent no heartbeat", kind: ErrUnavailable}
	} else if err == io.EOF {
		return nil, &CallFailed{Code: codes.Unavailable, Message: w.client.address + " ended the stream", kind: ErrUnavailable}
	} else if err != nil {
		return nil, w.client.failureOf(ctx, err)
	}
	return &response, nil
}

// report yields the event of a complete message, unless it has nothing that the caller asked for.
func (w *watcher) report(changes []*wire.FeedChange, schemaVersion string) (goesOn bool, err error) {
	var event Event
	if event.Commit, err = decodeCommit(w.snapToken, changes); err != nil {
		return false, err
	}
	if w.wantsSchemas && schemaVersion != "" && schemaVersion != w.schemaVersion {
		event.SchemaVersion, w.schemaVersion = schemaVersion, schemaVersion
	}
	if len(changes) == 0 && event.SchemaVersion == "" && !w.wantsHeartbeats {
		return true, nil
	}
	return w.yield(event, nil), nil
}

func (w *watcher) warn(ctx context.Context, warnings []string) {
	for _, warning := range warnings {
		if !w.warned[warning] {
			w.warned[warning] = true
			slog.WarnContext(ctx, "ringward: a watch may stay silent", "tenant", w.client.tenant, "reason", warning)
		}
	}
}

func (w *watcher) open(ctx context.Context) (grpc.ClientStream, error) {
	ctx, err := w.client.withHeaders(ctx, false)
	if err != nil {
		return nil, err
	}
	return w.client.openStream(ctx, "/ringward.v1.Feed/Watch", &wire.FeedRequest{
		TenantId: w.client.tenant, SnapToken: w.snapToken, SendStart: true,
		EntityTypes: w.entityTypes, Relations: w.relations, WithSchemas: w.wantsSchemas,
	})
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
