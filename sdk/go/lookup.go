package ringward

import (
	"context"
	"fmt"
	"iter"
	"math"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"

	"ringward/internal/wire"
)

const listAttempts = 5

// Lookup is a permission or relation of an entity type. For a list filter it also describes the entities' table.
type Lookup struct {
	Type, Permission string
	// ID is the column with the entity's id.
	ID Column
	// Columns has the relations and boolean attributes that are columns, by name. A relation with several types of
	// subject names one: "viewer@user" or "viewer@team#member".
	Columns map[string]Column
}

// SubjectSets returns the type of the subject sets with this relation, such as the members of teams.
func (l Lookup) SubjectSets() SubjectType { return SubjectType{l.Type, l.Permission} }

// SubjectType selects what [Client.LookupSubjects] lists: subjects of a type, or with a relation subject sets.
type SubjectType struct{ Type, Relation string }

// LookupOption is a [QueryOption] or a [Limit].
type LookupOption interface{ modify(*query) }

// Limit makes a lookup fail with [ErrTooMany] if it has more ids or values. It never truncates the result.
func Limit(count int) LookupOption { return QueryOption(func(q *query) { q.limit = &count }) }

// Subjects is the IDs that have a permission; or, with Everyone, all subjects of the type except the Excluded.
type Subjects struct {
	Type     string
	IDs      []string
	Everyone bool
	Excluded []string
}

// Contains reports whether the subject with this id has the permission. Pass the id without its type: "user:ann" may
// be an id too, so it never counts as "ann", except that it is excluded if "ann" is.
func (s Subjects) Contains(id string) bool {
	if !s.Everyone {
		return slices.Contains(s.IDs, id)
	}
	return isID(id) && !slices.Contains(s.Excluded, id) && !slices.Contains(s.Excluded, strings.TrimPrefix(id, s.Type+":"))
}

// All yields the ids. If Everyone is set, they cannot be listed, and it yields [ErrTooMany].
func (s Subjects) All() iter.Seq2[string, error] {
	return paged(func(string, int) ([]string, string, error) {
		if s.Everyone {
			return nil, "", fmt.Errorf("%w: every %s but %d has the permission; use Contains", ErrTooMany, s.Type, len(s.Excluded))
		}
		return s.IDs, "", nil
	})
}

// EntitiesPage is a part of the ids of a lookup.
type EntitiesPage struct {
	IDs    []string
	Cursor string // for the next page; empty on the last
}

// SubjectsPage is a part of [Subjects]. With Everyone, further pages may exclude more subjects.
type SubjectsPage struct {
	IDs      []string
	Everyone bool
	Excluded []string
	Cursor   string // for the next page; empty on the last
}

// LookupEntities yields the ids of the entities on which the subject has the permission.
func (c *Client) LookupEntities(
	ctx context.Context, subject Subject, lookup Lookup, options ...LookupOption,
) iter.Seq2[string, error] {
	q := c.newQuery(options)
	encoded := q.subject(subject)
	return paged(func(token string, count int) ([]string, string, error) {
		page, err := c.entitiesPage(ctx, q, encoded, lookup, pageSize, token)
		if err == nil && q.limit != nil && count+len(page.IDs) > *q.limit {
			err = fmt.Errorf("%w: %v has %s on more than %d entities of type %s; raise the limit, or pass candidates to Filter",
				ErrTooMany, subject.AsSubject(), lookup.Permission, *q.limit, lookup.Type)
		}
		return page.IDs, page.Cursor, err
	})
}

// EntitiesPage returns up to size ids of [Client.LookupEntities]. Pass "" as the cursor of the first page, and then
// that of the previous one with the same arguments. Each page shows the newest data.
func (c *Client) EntitiesPage(
	ctx context.Context, subject Subject, lookup Lookup, size int, cursor string, options ...QueryOption,
) (EntitiesPage, error) {
	q := c.newQuery(options)
	return c.entitiesPage(ctx, q, q.subject(subject), lookup, q.pageSize(size), cursor)
}

func (c *Client) entitiesPage(
	ctx context.Context, q *query, subject *wire.Subject, lookup Lookup, size uint32, cursor string,
) (EntitiesPage, error) {
	request := &wire.PermissionLookupEntityRequest{
		TenantId: c.tenant, Metadata: q.lookupMetadata(), Context: q.wireContext,
		EntityType: lookup.Type, Permission: lookup.Permission, Subject: subject, PageSize: size, ContinuousToken: cursor,
	}
	page, err := c.ask[wire.PermissionLookupEntityResponse](ctx, q, "/base.v1.Permission/LookupEntity", request)
	if err != nil {
		return EntitiesPage{}, err
	}
	return EntitiesPage{page.EntityIds, page.ContinuousToken}, nil
}

// LookupSubjects returns all subjects of a type that have a permission.
func (c *Client) LookupSubjects(ctx context.Context, kind SubjectType, target Target, options ...QueryOption) (Subjects, error) {
	q := c.newQuery(options)
	request := c.subjectsRequest(q, kind, target)
	what := fmt.Sprintf("the subjects of %s:%s#%s", request.Entity.GetType(), request.Entity.GetId(), request.Permission)
	// If a wildcard starts or ends between two pages, they cannot be joined.
	agree := func(a, b *wire.LookupSubjectsResponse) bool { return a.Everyone == b.Everyone }
	pages, err := wholeList(what, agree, func(token string) ([]*wire.LookupSubjectsResponse, string, error) {
		request.ContinuousToken = token
		page, err := c.ask[wire.LookupSubjectsResponse](ctx, q, "/ringward.v1.Lookup/Subjects", request)
		return []*wire.LookupSubjectsResponse{page}, page.GetContinuousToken(), err
	})
	if err != nil {
		return Subjects{}, err
	}
	found := Subjects{Type: kind.Type, Everyone: pages[0].Everyone}
	for _, page := range pages {
		found.IDs = append(found.IDs, page.SubjectIds...)
		found.Excluded = append(found.Excluded, page.ExcludedIds...)
	}
	return found, nil
}

// SubjectsPage returns up to size ids of [Client.LookupSubjects], with a cursor as [Client.EntitiesPage] does.
func (c *Client) SubjectsPage(
	ctx context.Context, kind SubjectType, target Target, size int, cursor string, options ...QueryOption,
) (SubjectsPage, error) {
	q := c.newQuery(options)
	request := c.subjectsRequest(q, kind, target)
	request.PageSize, request.ContinuousToken = q.pageSize(size), cursor
	page, err := c.ask[wire.LookupSubjectsResponse](ctx, q, "/ringward.v1.Lookup/Subjects", request)
	if err != nil {
		return SubjectsPage{}, err
	}
	return SubjectsPage{page.SubjectIds, page.Everyone, page.ExcludedIds, page.ContinuousToken}, nil
}

func (c *Client) subjectsRequest(q *query, kind SubjectType, target Target) *wire.PermissionLookupSubjectRequest {
	request := &wire.PermissionLookupSubjectRequest{
		TenantId: c.tenant, Context: q.wireContext, PageSize: pageSize,
		SubjectReference: &wire.RelationReference{Type: kind.Type, Relation: kind.Relation},
		Metadata: &wire.PermissionLookupSubjectRequestMetadata{
			SchemaVersion: q.metadata.SchemaVersion, SnapToken: q.metadata.SnapToken, Depth: c.depth,
		},
	}
	request.Entity, request.Permission = q.target(target)
	return request
}

// wholeList joins all pages of a list. It starts over if the node refuses a page token, or if agree, which may be nil,
// rejects the first item together with another.
func wholeList[T any](what string, agree func(a, b T) bool, fetch func(token string) ([]T, string, error)) ([]T, error) {
	for range listAttempts {
		isFurther := false
		items, err := Collect(paged(func(token string, _ int) ([]T, string, error) {
			isFurther = token != ""
			return fetch(token)
		}))
		if err != nil && isFurther && failureIn(err).Reason == "ERROR_CODE_INVALID_CONTINUOUS_TOKEN" {
			continue
		}
		if err != nil || agree == nil || !slices.ContainsFunc(items, func(item T) bool { return !agree(items[0], item) }) {
			return items, err
		}
	}
	message := fmt.Sprintf("%s changed during each of %d attempts to list them", what, listAttempts)
	return nil, &CallFailed{Code: codes.Aborted, Message: message, kind: ErrUnavailable}
}

func (q *query) pageSize(size int) uint32 {
	if size < 1 {
		q.refuseValue("the size of a page must be at least 1, got %d", size)
	}
	return uint32(min(size, math.MaxInt32))
}

func (q *query) lookupMetadata() *wire.PermissionLookupEntityRequestMetadata {
	m := q.metadata
	return &wire.PermissionLookupEntityRequestMetadata{SchemaVersion: m.SchemaVersion, SnapToken: m.SnapToken, Depth: m.Depth}
}
