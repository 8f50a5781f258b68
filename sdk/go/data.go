package ringward

import (
	"context"
	"iter"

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
	Deleted   int // how many relationships and attributes its deletions removed; -1 if the node does not tell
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
	return c.commit(ctx, "/ringward.v1.Changes/Add", request, false)
}

// Delete removes relationships, and everything that a [Match] selects, in one transaction.
func (c *Client) Delete(ctx context.Context, selections ...Selection) (Result, error) {
	return c.Apply(ctx, Change{Delete: selections})
}

// Apply commits a change in one transaction. It fails with [ErrPreconditionFailed] if a precondition does not hold.
func (c *Client) Apply(ctx context.Context, change Change) (Result, error) {
	var e encoder
	encoded := e.facts(change.Write)
	request := &wire.ApplyRequest{TenantId: c.tenant, Relationships: encoded.relationships, Attributes: encoded.attributes}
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
	if e.err != nil {
		return Result{}, e.err
	}
	if change.Reason != "" {
		c = c.Using(WithReason(change.Reason))
	}
	return c.commit(ctx, "/ringward.v1.Changes/Apply", request, len(request.Deletes) > 0)
}

// Relationships yields the stored relationships that match, with their times. Those that start later come last.
func (c *Client) Relationships(ctx context.Context, match Match) iter.Seq2[Relationship, error] {
	return paged(func(token string, _ int) ([]Relationship, string, error) {
		var e encoder
		request := &wire.ReadRelationshipsRequest{
			TenantId: c.tenant, Filter: match.tupleFilter(&e), PageSize: pageSize, ContinuousToken: token,
		}
		if e.err != nil {
			return nil, "", e.err
		}
		page, err := read[wire.ReadRelationshipsResponse](ctx, c, "/ringward.v1.Relationships/Read", request)
		if err != nil {
			return nil, "", err
		}
		items, err := decodeAll(page.Relationships, decodeRelationship)
		return items, page.ContinuousToken, err
	})
}

// Attributes yields the stored attributes that match, such as those of an entity or of a type.
func (c *Client) Attributes(ctx context.Context, match Match) iter.Seq2[Attribute, error] {
	return paged(func(token string, _ int) ([]Attribute, string, error) {
		var e encoder
		request := &wire.AttributeReadRequest{
			TenantId: c.tenant, Filter: match.attributeFilter(&e), PageSize: pageSize, ContinuousToken: token,
			Metadata: &wire.AttributeReadRequestMetadata{},
		}
		if e.err != nil {
			return nil, "", e.err
		}
		page, err := read[wire.AttributeReadResponse](ctx, c, "/base.v1.Data/ReadAttributes", request)
		if err != nil {
			return nil, "", err
		}
		items, err := decodeAll(page.Attributes, decodeAttribute)
		return items, page.ContinuousToken, err
	})
}

func (c *Client) commit(ctx context.Context, method string, request any, hasDeletes bool) (Result, error) {
	response, err := change[wire.ApplyResponse](ctx, c, method, request)
	switch {
	case err != nil:
		return Result{}, err
	case response.SnapToken == "":
		return Result{}, invalidResponse("%s returned no snap token", method)
	case hasDeletes && response.Deleted == nil:
		return Result{response.SnapToken, -1}, nil
	}
	return Result{response.SnapToken, int(response.GetDeleted())}, nil
}
