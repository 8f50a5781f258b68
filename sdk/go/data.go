package ringward

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"ringward/internal/wire"
)

// Change is an atomic change: it tests its preconditions, deletes, and then writes.
type Change struct {
	MustExist    []Selection
	MustNotExist []Selection
	Delete       []Selection
	Write        []Fact
	Reason       string // for the history, in place of that of [WithReason]
}

// Result describes a committed change.
type Result struct {
	SnapToken string
	Deleted   int // how many relationships and attributes its deletions removed
}

// Write stores relationships and attributes in one transaction. The times of a relationship replace those it had.
func (c *Client) Write(ctx context.Context, facts ...Fact) (Result, error) {
	return c.Apply(ctx, Change{Write: facts})
}

// Add is as [Client.Write], but never shortens access: the times of a relationship are joined with those it has. It
// fails with [ErrPreconditionFailed] if a gap would lie between them.
func (c *Client) Add(ctx context.Context, facts ...Fact) (Result, error) {
	var e encoder
	encoded := e.facts(facts)
	if e.err != nil {
		return Result{}, e.err
	}
	request := &wire.AddRequest{TenantId: c.tenant, Relationships: encoded.relationships, Attributes: encoded.attributes}
	return c.commit(ctx, "/ringward.v1.Changes/Add", request)
}

// Delete removes relationships, and everything that a [Match] selects, in one transaction.
func (c *Client) Delete(ctx context.Context, selections ...Selection) (Result, error) {
	return c.Apply(ctx, Change{Delete: selections})
}

// Apply commits a change in one transaction. It fails with [ErrPreconditionFailed] if a precondition does not hold.
func (c *Client) Apply(ctx context.Context, change Change) (Result, error) {
	return c.apply(ctx, change, nil)
}

// TimedWriter commits changes until a time. See [Client.NotAfter].
type TimedWriter struct {
	client   *Client
	notAfter time.Time
}

// NotAfter returns a writer whose changes are not applied unless their commit begins by this time of the node's clock.
// Unlike the context's deadline, that also stops a request that was delayed on its way. A late change fails with
// [context.DeadlineExceeded], and a message that names not_after. A zero time is refused.
func (c *Client) NotAfter(limit time.Time) TimedWriter { return TimedWriter{c, limit} }

// Write is as [Client.Write].
func (w TimedWriter) Write(ctx context.Context, facts ...Fact) (Result, error) {
	return w.Apply(ctx, Change{Write: facts})
}

// Delete is as [Client.Delete].
func (w TimedWriter) Delete(ctx context.Context, selections ...Selection) (Result, error) {
	return w.Apply(ctx, Change{Delete: selections})
}

// Apply is as [Client.Apply].
func (w TimedWriter) Apply(ctx context.Context, change Change) (Result, error) {
	return w.client.apply(ctx, change, &w.notAfter)
}

func (c *Client) apply(ctx context.Context, change Change, notAfter *time.Time) (Result, error) {
	request, err := c.applyRequest(change, notAfter)
	if err != nil {
		return Result{}, err
	}
	if change.Reason != "" {
		c = c.Using(WithReason(change.Reason))
	}
	return c.commit(ctx, "/ringward.v1.Changes/Apply", request)
}

func (c *Client) applyRequest(change Change, notAfter *time.Time) (*wire.ApplyRequest, error) {
	var e encoder
	encoded := e.facts(change.Write)
	request := &wire.ApplyRequest{TenantId: c.tenant, Relationships: encoded.relationships, Attributes: encoded.attributes}
	if notAfter != nil {
		if notAfter.IsZero() {
			e.refuseValue("the time of NotAfter is the zero time")
		}
		request.NotAfter = timestamppb.New(*notAfter)
	}
	for _, selection := range change.MustExist {
		kind := &wire.Precondition_MustExist{MustExist: e.filters(selection)[0]}
		request.Preconditions = append(request.Preconditions, &wire.Precondition{Kind: kind})
	}
	for _, selection := range change.MustNotExist {
		for _, filter := range e.filters(selection) {
			kind := &wire.Precondition_MustNotExist{MustNotExist: filter}
			request.Preconditions = append(request.Preconditions, &wire.Precondition{Kind: kind})
		}
	}
	for _, selection := range change.Delete {
		request.Deletes = append(request.Deletes, e.filters(selection)...)
	}
	return request, e.err
}

func (c *Client) commit(ctx context.Context, method string, request any) (Result, error) {
	response, err := c.change[wire.ApplyResponse](c.withMark(ctx), method, request)
	switch {
	case err != nil:
		return Result{}, err
	case response.SnapToken == "":
		return Result{}, invalidResponse("%s returned no snap token", method)
	}
	return Result{response.SnapToken, int(response.GetDeleted())}, nil
}
