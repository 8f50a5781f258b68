package ringward

import (
	"context"
	"fmt"
	"iter"
	"slices"

	"ringward/internal/wire"
)

// ReadOption is [IDPrefix], [Relations], [SnapToken] or [MaxStaleness]. The first two are no parts of a [Match], since
// deletions and preconditions cannot use them.
type ReadOption interface{ modifyRead(*readQuery) }

type readOption func(*readQuery)

func (o readOption) modifyRead(r *readQuery)  { o(r) }
func (o QueryOption) modifyRead(r *readQuery) { o(r.query) }

// IDPrefix selects the entities whose id begins with a text, in which % and _ are ordinary characters. The [Match] must
// have an entity type, and no entity. An empty prefix is refused.
func IDPrefix(prefix string) ReadOption {
	return readOption(func(r *readQuery) {
		if !isID(prefix) || r.idPrefix != "" {
			r.fail(fmt.Errorf("%w: expected one IDPrefix, not empty and without blanks or any of #$*, got %q", ErrInvalidReference, prefix))
		}
		r.idPrefix = prefix
	})
}

// RelationsOption is a [ReadOption] and a [WatchOption].
type RelationsOption struct{ names []string }

// Relations selects the relationships with one of these relations, and no attributes. An empty list is refused.
func Relations(names ...string) RelationsOption { return RelationsOption{slices.Clone(names)} }

func (o RelationsOption) modifyRead(r *readQuery) { r.setNames(&r.relations, "Relations", o.names) }

// Relationships yields the stored relationships that match, with their times. Those that start later come last.
func (c *Client) Relationships(ctx context.Context, match Match) iter.Seq2[Relationship, error] {
	return c.RelationshipsWith(ctx, match)
}

// RelationshipsWith is [Client.Relationships] with options.
func (c *Client) RelationshipsWith(ctx context.Context, match Match, options ...ReadOption) iter.Seq2[Relationship, error] {
	r := c.newReadQuery(options)
	filter := r.tupleFilter(match)
	return paged(func(token string, _ int) ([]Relationship, string, error) {
		request := &wire.ReadRelationshipsRequest{
			TenantId: c.tenant, SnapToken: r.metadata.SnapToken, PageSize: pageSize, ContinuousToken: token,
			Filter: filter, EntityIdPrefix: r.idPrefix, Relations: r.relations,
		}
		page, err := c.ask[wire.ReadRelationshipsResponse](c.withMark(ctx), r.query, "/ringward.v1.Relationships/Read", request)
		if err != nil {
			return nil, "", err
		}
		items, err := decodeAll(page.Relationships, decodeRelationship)
		return items, page.ContinuousToken, err
	})
}

// Count returns the exact number of relationships that match, without those that start later.
func (c *Client) Count(ctx context.Context, match Match, options ...ReadOption) (int, error) {
	r := c.newReadQuery(options)
	request := &wire.CountRelationshipsRequest{
		TenantId: c.tenant, SnapToken: r.metadata.SnapToken,
		Filter: r.tupleFilter(match), EntityIdPrefix: r.idPrefix, Relations: r.relations,
	}
	response, err := c.ask[wire.CountRelationshipsResponse](c.withMark(ctx), r.query, "/ringward.v1.Relationships/Count", request)
	switch {
	case err != nil:
		return 0, err
	case response.SnapToken == "":
		return 0, invalidResponse("the count has no snap token")
	}
	return int(response.Count), nil
}

// Attributes yields the stored attributes that match, such as those of an entity or of a type.
func (c *Client) Attributes(ctx context.Context, match Match) iter.Seq2[Attribute, error] {
	return c.AttributesWith(ctx, match)
}

// AttributesWith is [Client.Attributes] with the options [SnapToken] and [MaxStaleness]. Only with a snap token do all
// pages show one state.
func (c *Client) AttributesWith(ctx context.Context, match Match, options ...QueryOption) iter.Seq2[Attribute, error] {
	r := c.newReadQuery(options)
	filter := match.attributeFilter(&r.encoder)
	return paged(func(token string, _ int) ([]Attribute, string, error) {
		request := &wire.AttributeReadRequest{
			TenantId: c.tenant, Filter: filter, PageSize: pageSize, ContinuousToken: token,
			Metadata: &wire.AttributeReadRequestMetadata{SnapToken: r.metadata.SnapToken},
		}
		page, err := c.ask[wire.AttributeReadResponse](c.withMark(ctx), r.query, "/base.v1.Data/ReadAttributes", request)
		if err != nil {
			return nil, "", err
		}
		items, err := decodeAll(page.Attributes, decodeAttribute)
		return items, page.ContinuousToken, err
	})
}

// CurrentToken returns the snap token of the present state; the key needs only the role "read". To keep a copy, read
// at this token, and then watch from it.
func (c *Client) CurrentToken(ctx context.Context) (string, error) {
	nothing := &wire.TupleFilter{Entity: &wire.EntityFilter{Type: "_", Ids: []string{"_"}}}
	request := &wire.ReadRelationshipsRequest{TenantId: c.tenant, Filter: nothing, PageSize: 1}
	page, err := c.read[wire.ReadRelationshipsResponse](ctx, "/ringward.v1.Relationships/Read", request)
	if err != nil {
		return "", err
	}
	if page.SnapToken == "" {
		return "", invalidResponse("the read has no snap token")
	}
	return page.SnapToken, nil
}

// readQuery holds the options of a read or count.
type readQuery struct {
	*query
	idPrefix  string
	relations []string
}

func (c *Client) newReadQuery[O ReadOption](options []O) *readQuery {
	r := &readQuery{query: c.newQuery[QueryOption](nil)}
	for _, option := range options {
		option.modifyRead(r)
	}
	if len(r.data) > 0 || len(r.contextual) > 0 || r.metadata.SchemaVersion != "" || r.limit != nil {
		r.refuseValue("a read of stored data cannot use ContextData, Contextual, SchemaVersion or Limit")
	}
	return r
}

func (r *readQuery) tupleFilter(match Match) *wire.TupleFilter {
	filter := match.tupleFilter(&r.encoder)
	if r.idPrefix != "" && (filter.Entity == nil || filter.Entity.Ids != nil) {
		r.fail(fmt.Errorf("%w: IDPrefix needs a Match with an EntityType, and without an Entity", ErrInvalidReference))
	}
	if r.relations != nil && filter.Relation != "" {
		r.fail(fmt.Errorf("%w: Relations needs a Match without a Relation, got %q", ErrInvalidReference, filter.Relation))
	}
	return filter
}
