package ringward

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"ringward/internal/wire"
)

const bulkItems = 100 // the contract's limit

// Question is one check of [Client.CheckMany].
type Question struct {
	Subject Subject
	Target  Target
}

// Explanation says why a check is allowed or denied.
type Explanation struct {
	Allowed  bool
	Sentence string
	Text     string // all details, for people
	Evidence []Fact // what decided
}

// QueryOption modifies a check or a lookup.
type QueryOption func(*query)

// ContextData adds values that rules read as context.data: JSON values, and as strings those that implement
// [encoding.TextMarshaler], such as times and UUIDs. Integers beyond 2^53 are refused.
func ContextData(data map[string]any) QueryOption { return func(q *query) { maps.Copy(q.data, data) } }

// Contextual adds relationships and attributes that apply to this request only.
func Contextual(facts ...Fact) QueryOption {
	return func(q *query) { q.contextual = append(q.contextual, facts...) }
}

// SnapToken asks for the state after a change. The answer then does not see later revocations.
func SnapToken(token string) QueryOption { return func(q *query) { q.metadata.SnapToken = token } }

// SchemaVersion selects a version of the schema in place of the newest.
func SchemaVersion(version string) QueryOption {
	return func(q *query) { q.metadata.SchemaVersion = version }
}

// Check reports whether the subject has a permission or relation. It returns an error if that cannot be decided.
func (c *Client) Check(ctx context.Context, subject Subject, target Target, options ...QueryOption) (bool, error) {
	q := newQuery(c, options)
	item := q.question(subject, target)
	if q.err != nil {
		return false, q.err
	}
	return c.check(ctx, q, item)
}

// Require returns nil if [Client.Check] allows, and an error that matches [ErrDenied] if it denies.
func (c *Client) Require(ctx context.Context, subject Subject, target Target, options ...QueryOption) error {
	allowed, err := c.Check(ctx, subject, target, options...)
	if allowed || err != nil {
		return err
	}
	permission := target.AsPermission()
	return fmt.Errorf("%w: %v does not have %s on %v", ErrDenied, subject.AsSubject(), permission.Name, permission.Entity)
}

// CheckMany answers any number of questions, in order. It returns an error if one cannot be decided.
func (c *Client) CheckMany(ctx context.Context, questions []Question, options ...QueryOption) ([]bool, error) {
	q := newQuery(c, options)
	items := make([]*wire.PermissionBulkCheckRequestItem, len(questions))
	for i, each := range questions {
		items[i] = q.question(each.Subject, each.Target)
	}
	if q.err != nil {
		return nil, q.err
	}
	verdicts := make([]bool, 0, len(items))
	for batch := range slices.Chunk(items, bulkItems) {
		request := &wire.PermissionBulkCheckRequest{TenantId: c.tenant, Metadata: q.metadata, Context: q.wireContext, Items: batch}
		response, err := read[wire.PermissionBulkCheckResponse](ctx, c, "/base.v1.Permission/BulkCheck", request)
		if err != nil {
			return nil, err
		}
		if len(response.Results) != len(batch) {
			return nil, invalidResponse("%d results for %d checks", len(response.Results), len(batch))
		}
		for i, result := range response.Results {
			allowed, err := decodeVerdict(result.Can)
			// BulkCheck reports an item's error as a denial with a count of 1. Check tells the two apart.
			if err == nil && !allowed && result.Metadata.GetCheckCount() == 1 {
				allowed, err = c.check(ctx, q, batch[i])
			}
			if err != nil {
				return nil, err
			}
			verdicts = append(verdicts, allowed)
		}
	}
	return verdicts, nil
}

// Filter returns the items for which the subject has the permission that target returns, in order.
func Filter[Item any, T Target](
	ctx context.Context, c *Client, subject Subject, items []Item, target func(Item) T, options ...QueryOption,
) ([]Item, error) {
	questions := make([]Question, len(items))
	for i, item := range items {
		questions[i] = Question{subject, target(item)}
	}
	verdicts, err := c.CheckMany(ctx, questions, options...)
	if err != nil {
		return nil, err
	}
	permitted := []Item{}
	for i, allowed := range verdicts {
		if allowed {
			permitted = append(permitted, items[i])
		}
	}
	return permitted, nil
}

// Explain returns why a check is allowed or denied. The key needs the role "insight".
func (c *Client) Explain(ctx context.Context, subject Subject, target Target, options ...QueryOption) (Explanation, error) {
	q := newQuery(c, options)
	item := q.question(subject, target)
	if q.err != nil {
		return Explanation{}, q.err
	}
	response, err := read[wire.ExplainResponse](ctx, c, "/ringward.v1.Insight/Explain", &wire.ExplainRequest{
		TenantId: c.tenant, Metadata: q.metadata, Context: q.wireContext,
		Entity: item.Entity, Permission: item.Permission, Subject: item.Subject,
	})
	if err != nil {
		return Explanation{}, err
	}
	allowed, err := decodeVerdict(response.Can)
	if err != nil {
		return Explanation{}, err
	}
	evidence, err := decodeAll(response.Evidence, decodeEvidence)
	if err != nil {
		return Explanation{}, err
	}
	return Explanation{allowed, response.Sentence, response.Text, evidence}, nil
}

func (c *Client) check(ctx context.Context, q *query, item *wire.PermissionBulkCheckRequestItem) (bool, error) {
	response, err := read[wire.PermissionCheckResponse](ctx, c, "/base.v1.Permission/Check", &wire.PermissionCheckRequest{
		TenantId: c.tenant, Metadata: q.metadata, Context: q.wireContext,
		Entity: item.Entity, Permission: item.Permission, Subject: item.Subject,
	})
	if err != nil {
		return false, err
	}
	return decodeVerdict(response.Can)
}

// query holds the options of a check or lookup, and encodes its arguments.
type query struct {
	encoder
	data        map[string]any
	contextual  []Fact
	limit       *int
	metadata    *wire.PermissionCheckRequestMetadata
	wireContext *wire.Context
}

func (o QueryOption) modify(q *query) { o(q) }

func newQuery[O LookupOption](c *Client, options []O) *query {
	q := &query{data: map[string]any{}, metadata: &wire.PermissionCheckRequestMetadata{Depth: c.depth}}
	for _, option := range options {
		option.modify(q)
	}
	q.wireContext = q.context(q.data, q.contextual)
	return q
}

func (q *query) question(subject Subject, target Target) *wire.PermissionBulkCheckRequestItem {
	item := &wire.PermissionBulkCheckRequestItem{Subject: q.subject(subject)}
	item.Entity, item.Permission = q.target(target)
	return item
}
