package ringward

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/grpc/codes"

	"ringward/internal/wire"
)

const defaultListedIDs = 10_000

// Operator says what a [Condition] tests.
type Operator string

const (
	OperatorAny    Operator = "any"     // one of the operands holds; false without any
	OperatorAll    Operator = "all"     // each of the operands holds; true without any
	OperatorNot    Operator = "not"     // the one operand does not hold
	OperatorIn     Operator = "in"      // the column holds exactly one of the values; false for NULL
	OperatorIsTrue Operator = "is_true" // the column is true; false for NULL
)

// Condition is a list filter: a condition on the rows of the application's own table.
type Condition struct {
	Operator  Operator
	Operands  []Condition
	Column    string // a key of [Lookup.Columns]; empty for the row's id
	Values    []string
	SnapToken string // of the state that it shows; only the outermost has one
}

// LookupFilter returns the condition for the rows on which the subject has the permission. It uses only the names of
// the lookup's columns, so it also serves stores without SQL.
func (c *Client) LookupFilter(ctx context.Context, subject Subject, lookup Lookup, options ...LookupOption) (Condition, error) {
	q := c.newQuery(options)
	request := &wire.FilterRequest{
		TenantId: c.tenant, Metadata: q.lookupMetadata(), Context: q.wireContext,
		EntityType: lookup.Type, Permission: lookup.Permission, Subject: q.subject(subject),
		Columns: slices.Sorted(maps.Keys(lookup.Columns)),
	}
	response, err := c.ask[wire.FilterResponse](ctx, q, "/ringward.v1.Lookup/Filter", request)
	if err != nil {
		return Condition{}, err
	}
	condition, err := decodeCondition(response.Condition)
	if err != nil {
		return Condition{}, err
	}
	if q.limit != nil && condition.size() > *q.limit {
		return Condition{}, fmt.Errorf("%w: the filter for %s of %v has more than %d values; raise the limit",
			ErrTooMany, lookup.Permission, subject.AsSubject(), *q.limit)
	}
	condition.SnapToken = response.SnapToken
	return condition, nil
}

// Permitted returns SQL for the rows on which the subject has the permission, as [Lookup.SQL] does:
//
//	where, args, err := client.Permitted(ctx, ann, documents.View(), ringward.PostgreSQL, []any{tenant})
//	rows, err := db.QueryContext(ctx, "SELECT id FROM documents WHERE tenant = $1 AND "+where, args...)
//
// If the filter is too large for the node, it lists the permitted ids instead. Above 10 000 of those, or the [Limit],
// it fails with [ErrTooMany].
func (c *Client) Permitted(
	ctx context.Context, subject Subject, lookup Lookup, dialect Dialect, args []any, options ...LookupOption,
) (where string, allArgs []any, err error) {
	condition, err := c.LookupFilter(ctx, subject, lookup, options...)
	if errors.Is(err, ErrTooLarge) || failureIn(err).Code == codes.Unimplemented { // Permify has no filters
		options = append([]LookupOption{Limit(defaultListedIDs)}, options...)
		condition = Condition{Operator: OperatorIn}
		condition.Values, err = Collect(c.LookupEntities(ctx, subject, lookup, options...))
	}
	if err != nil {
		return sqlFalse, args, err
	}
	return lookup.SQL(condition, dialect, args)
}

func (c Condition) size() int {
	count := len(c.Values)
	for _, operand := range c.Operands {
		count += operand.size()
	}
	return count
}

// takes reports whether the operator is known, and has that many operands.
func (o Operator) takes(operands int) bool {
	switch o {
	case OperatorAny, OperatorAll:
		return true
	case OperatorNot:
		return operands == 1
	case OperatorIn, OperatorIsTrue:
		return operands == 0
	}
	return false
}
