package ringward

import (
	"context"
	"fmt"
	"iter"
	"math/rand/v2"
	"net/url"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"

	"ringward/internal/wire"
)

const (
	pageSize         = 1000
	overloadFailures = 10
	overloadWindow   = 5 * time.Second
	callsPerRetry    = 10
	maxSavedRetries  = 10
)

var pauses = [...]time.Duration{50 * time.Millisecond, 200 * time.Millisecond, 500 * time.Millisecond, time.Second}

// call is a request with one response. A [wire.CascadeResponse] is joined from a stream.
type call struct {
	method            string
	request, response any
	isChange          bool
	budget            *retryBudget
	options           []grpc.CallOption
}

// read calls a method that is safe to repeat. It retries while a node is unavailable or busy.
func (c *Client) read[Response any](ctx context.Context, method string, request any, options ...grpc.CallOption) (*Response, error) {
	response := new(Response)
	return response, c.invoke(ctx, call{method, request, response, false, &c.readBudget, options})
}

// change retries only what a busy node refused. A repeated change could undo a later one of another caller.
func (c *Client) change[Response any](ctx context.Context, method string, request any, options ...grpc.CallOption) (*Response, error) {
	response := new(Response)
	return response, c.invoke(ctx, call{method, request, response, true, &c.writeBudget, options})
}

// invoke repeats a call; all attempts and pauses share the timeout. A retry beyond the budget is skipped, but not its
// pause: callers in a loop would send more if they failed sooner.
func (c *Client) invoke(ctx context.Context, call call) error {
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	call.budget.recordCall()
	err := c.attempt(ctx, call)
	for _, pause := range pauses {
		if err == nil {
			return nil
		}
		failure := failureIn(err)
		isBusy := failure.RetryAfter > 0
		if !isBusy && (call.isChange || failure.Code != codes.Unavailable) {
			return err
		}
		pause = failure.RetryAfter + jittered(pause)
		if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) <= pause {
			break
		}
		if err := c.sleep(ctx, pause); err != nil {
			return err
		}
		if !isBusy || call.budget.takeRetry() {
			err = c.attempt(ctx, call)
		}
	}
	if failureIn(err).RetryAfter > 0 {
		call.budget.recordFailure()
	}
	return err
}

func (c *Client) attempt(ctx context.Context, call call) error {
	ctx, err := c.withHeaders(ctx, call.isChange)
	if err != nil {
		return err
	}
	if whole, ok := call.response.(*wire.CascadeResponse); ok {
		return c.join(ctx, call, whole)
	}
	if err := c.conn.Invoke(ctx, call.method, call.request, call.response, call.options...); err != nil {
		return c.failureOf(ctx, err)
	}
	return nil
}

// openStream sends the only request of a server stream. The stream ends with the context.
func (c *Client) openStream(ctx context.Context, method string, request any) (grpc.ClientStream, error) {
	stream, err := c.conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, method)
	if err == nil {
		err = stream.SendMsg(request)
	}
	if err == nil {
		err = stream.CloseSend()
	}
	if err != nil {
		return nil, c.failureOf(ctx, err)
	}
	return stream, nil
}

func (c *Client) withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if c.timeout == 0 {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, c.timeout)
}

// withHeaders sets the token and the reason. They replace those in the context, which may be meant for another service.
func (c *Client) withHeaders(ctx context.Context, isChange bool) (context.Context, error) {
	token, err := c.currentToken(ctx)
	if err != nil {
		return nil, err
	}
	headers, ok := metadata.FromOutgoingContext(ctx)
	if !ok {
		headers = metadata.MD{}
	}
	if token != "" {
		headers.Set("authorization", "Bearer "+token)
	}
	if reason := strings.TrimSpace(c.reason); isChange && reason != "" {
		headers.Set("ringward-change-reason", strings.ReplaceAll(url.QueryEscape(reason), "+", " "))
	}
	return metadata.NewOutgoingContext(ctx, headers), nil
}

// withMark marks a call as background work if the client asks for that. Checks, lookups and watches never use it.
func (c *Client) withMark(ctx context.Context) context.Context {
	if !c.isBackground {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, "ringward-background", "true")
}

func (c *Client) currentToken(ctx context.Context) (string, error) {
	if c.tokenFunc == nil {
		return c.token, nil
	}
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	token, err := c.tokenFunc(ctx)
	switch {
	case ctx.Err() != nil:
		return "", fmt.Errorf("waiting for the token function: %w", c.failureOf(ctx, ctx.Err()))
	case err != nil:
		message := "the token function failed: " + err.Error()
		return "", &CallFailed{Code: codes.Unavailable, Message: message, kind: ErrUnavailable, cause: err}
	case token == "":
		return "", fmt.Errorf("%w: the token function returned an empty token", ErrInvalidValue)
	}
	return token, validateToken(token)
}

func (c *Client) sleep(ctx context.Context, pause time.Duration) error {
	select {
	case <-time.After(pause):
		return nil
	case <-ctx.Done():
		return c.failureOf(ctx, ctx.Err())
	}
}

func jittered(pause time.Duration) time.Duration { return pause/2 + rand.N(pause/2) }

// retryBudget limits the retries after refusals to a tenth of the calls, while refused calls keep failing. Refusals
// alone don't start the limit: a job that a rate limit paces needs many retries, and all its calls succeed.
type retryBudget struct {
	mu       sync.Mutex
	credit   int
	failedAt [overloadFailures]time.Time // oldest first
}

func (b *retryBudget) recordCall() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.credit = min(b.credit+1, maxSavedRetries*callsPerRetry)
}

func (b *retryBudget) recordFailure() {
	b.mu.Lock()
	defer b.mu.Unlock()
	copy(b.failedAt[:], b.failedAt[1:])
	b.failedAt[overloadFailures-1] = time.Now()
}

func (b *retryBudget) takeRetry() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.credit >= callsPerRetry {
		b.credit -= callsPerRetry
		return true
	}
	return time.Since(b.failedAt[0]) > overloadWindow
}

// paged yields the items of each page. fetch gets the page's token and the number of items before it.
func paged[T any](fetch func(token string, count int) (items []T, next string, err error)) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		for token, count := "", 0; ; {
			items, next, err := fetch(token, count)
			if err == nil && next != "" && next == token {
				err = invalidResponse("the node repeats the page %q", token)
			}
			if err != nil {
				yield(*new(T), err)
				return
			}
			for _, item := range items {
				if !yield(item, nil) {
					return
				}
			}
			if next == "" {
				return
			}
			token, count = next, count+len(items)
		}
	}
}

// Collect returns all items of an iterator, or none and its error.
func Collect[T any](items iter.Seq2[T, error]) ([]T, error) {
	var all []T
	for item, err := range items {
		if err != nil {
			return nil, err
		}
		all = append(all, item)
	}
	return all, nil
}
