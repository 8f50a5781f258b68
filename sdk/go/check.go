package ringward

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"ringward/internal/wire"
)

// The limits of the contract.
const (
	bulkItems        = 100
	longestStaleness = 999_999_999 * time.Second
)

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

// QueryOption modifies a check or a lookup. Reads of stored data take only [SnapToken] and [MaxStaleness].
type QueryOption func(*query)

// ContextData adds values that rules read as context.data: JSON values, and as strings those that implement
// [encoding.TextMarshaler], such as times and UUIDs. Integers beyond 2^53 are refused.
func ContextData(data map[string]any) QueryOption { return func(q *query) { maps.Copy(q.data, data) } }

// Contextual adds relationships and attributes that apply to this request only.
func Contextual(facts ...Fact) QueryOption {
	return func(q *query) { q.contextual = append(q.contextual, facts...) }
}

// SnapToken names the state after a change. A read shows that state. A check or a lookup is at least as new, and sees
// later revocations.
func SnapToken(token string) QueryOption { return func(q *query) { q.metadata.SnapToken = token } }

// SchemaVersion selects a version of the schema in place of the newest.
func SchemaVersion(version string) QueryOption {
	return func(q *query) { q.metadata.SchemaVersion = version }
}

// MaxStaleness accepts an answer that misses the changes of that last period, in whole milliseconds. With 0 it accepts
// no stale answer, whatever the node's default is. A negative bound is refused.
func MaxStaleness(bound time.Duration) QueryOption {
	return func(q *query) {
		if bound < 0 {
			q.refuseValue("the staleness bound %v is negative", bound)
		}
		q.maxStaleness = strconv.FormatFloat(float64(min(bound, longestStaleness).Milliseconds())/1000, 'f', -1, 64)
	}
}

// Check reports whether the subject has a permission or relation. It returns an error if that cannot be decided.
func (c *Client) Check(ctx context.Context, subject Subject, target Target, options ...QueryOption) (bool, error) {
	q := c.newQuery(options)
	return c.check(ctx, q, q.question(subject, target))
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
	q := c.newQuery(options)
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
		response, err := c.ask[wire.DecideResponse](ctx, q, "/ringward.v1.Checks/Decide", request)
		if err != nil {
			return nil, err
		}
		results := response.Results
		if len(results) != len(batch) {
			return nil, invalidResponse("%d results for %d checks", len(results), len(batch))
		}
		for i, result := range results {
			allowed, err := decodeVerdict(result.Can)
			if result.Error != nil { // Check retries what may pass, and has the details of the error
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

// Permissions returns each permission of the entity's type, without its relations, and whether the subject has it.
// It returns an error if one cannot be decided.
func (c *Client) Permissions(ctx context.Context, subject Subject, entity Entity, options ...QueryOption) (map[string]bool, error) {
	q := c.newQuery(options)
	request := &wire.PermissionSubjectPermissionRequest{
		TenantId: c.tenant, Context: q.wireContext, Entity: q.entity(entity), Subject: q.subject(subject),
		Metadata: &wire.PermissionSubjectPermissionRequestMetadata{
			SchemaVersion: q.metadata.SchemaVersion, SnapToken: q.metadata.SnapToken, Depth: c.depth, OnlyPermission: true,
		},
	}
	response, err := c.ask[wire.PermissionSubjectPermissionResponse](ctx, q, "/base.v1.Permission/SubjectPermission", request)
	if err != nil {
		return nil, err
	}
	verdicts := map[string]bool{}
	for name, result := range response.Results {
		if verdicts[name], err = decodeVerdict(result); err != nil {
			return nil, err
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
	q := c.newQuery(options)
	item := q.question(subject, target)
	response, err := c.ask[wire.ExplainResponse](ctx, q, "/ringward.v1.Insight/Explain", &wire.ExplainRequest{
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
	response, err := c.ask[wire.PermissionCheckResponse](ctx, q, "/base.v1.Permission/Check", &wire.PermissionCheckRequest{
		TenantId: c.tenant, Metadata: q.metadata, Context: q.wireContext,
		Entity: item.Entity, Permission: item.Permission, Subject: item.Subject,
	})
	if err != nil {
		return false, err
	}
	return decodeVerdict(response.Can)
}

// query holds the options of a check, lookup or read, and encodes its arguments.
type query struct {
	encoder
	data         map[string]any
	contextual   []Fact
	limit        *int
	maxStaleness string // as the header has it
	metadata     *wire.PermissionCheckRequestMetadata
	wireContext  *wire.Context
}

func (o QueryOption) modify(q *query) { o(q) }

func (c *Client) newQuery[O LookupOption](options []O) *query {
	q := &query{data: map[string]any{}, metadata: &wire.PermissionCheckRequestMetadata{Depth: c.depth}}
	for _, option := range options {
		option.modify(q)
	}
	q.wireContext = q.context(q.data, q.contextual)
	return q
}

// ask sends a request of a query, unless an option or argument is invalid.
func (c *Client) ask[Response any](ctx context.Context, q *query, method string, request any) (*Response, error) {
	if q.err != nil {
		return new(Response), q.err
	}
	if q.maxStaleness != "" {
		ctx = withStaleness(ctx, q.maxStaleness)
	}
	if q.metadata.SnapToken == "" {
		return c.read[Response](ctx, method, request)
	}
	var headers metadata.MD
	response, err := c.read[Response](ctx, method, request, grpc.Header(&headers))
	if slices.Contains(headers.Get("ringward-snap-token"), "replaced") {
		c.replacedToken.Do(func() {
			slog.WarnContext(ctx, "ringward: the node answered at the newest state, since it cannot use the snap token of a call; this is logged once",
				"tenant", c.tenant)
		})
	}
	return response, err
}

func (q *query) question(subject Subject, target Target) *wire.PermissionBulkCheckRequestItem {
	item := &wire.PermissionBulkCheckRequestItem{Subject: q.subject(subject)}
	item.Entity, item.Permission = q.target(target)
	return item
}

func withStaleness(ctx context.Context, bound string) context.Context {
	headers, _ := metadata.FromOutgoingContext(ctx)
	headers = headers.Copy() // it may be nil
	headers.Set("ringward-max-staleness", bound)
	return metadata.NewOutgoingContext(ctx, headers)
}
