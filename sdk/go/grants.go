package ringward

import (
	"context"
	"fmt"
	"time"

	"ringward/internal/wire"
)

// grantsPageSize is the node's maximum, since a list that changes between two pages must begin anew.
const grantsPageSize = 10_000

// Effect says what a [Grant] does to a permission.
type Effect string

const (
	EffectGrant     Effect = "grant"     // gives access
	EffectBan       Effect = "ban"       // stands behind a "not"
	EffectException Effect = "exception" // stands behind a "not" within a ban
)

// Grant is a relationship or a condition that reaches a permission.
type Grant struct {
	Entity    Entity  // where the relationship is stored, or the condition is evaluated
	Relation  string  // empty for a condition
	Subject   Subject // nil for a condition
	Condition string  // a boolean attribute that is true, the call of a rule, or "@user.name"
	Effect    Effect
	Direct    bool       // Entity is the one that was asked about
	Chain     []string   // the relationships that lead from there to Entity
	StartsAt  *time.Time // the latest start of the relationship and its chain, if that is still to come
	EndsAt    *time.Time // their earliest end; for a subject, also that of its membership or its access
	Partial   bool       // it stands under an "and"
	Bannable  bool       // it stands before a "not"
	Required  bool       // the subject of [Client.GrantsOf] would lose access without this relationship
}

// Grants returns the grants and bans that reach a permission, the nearest first. Groups are not expanded. The API key
// needs the role "read".
func (c *Client) Grants(ctx context.Context, target Target, options ...QueryOption) ([]Grant, error) {
	return c.grants(ctx, c.newQuery(options), nil, target)
}

// GrantsOf returns those of [Client.Grants] through which a subject has access now; none if it is denied.
func (c *Client) GrantsOf(ctx context.Context, subject Subject, target Target, options ...QueryOption) ([]Grant, error) {
	q := c.newQuery(options)
	return c.grants(ctx, q, q.subject(subject), target)
}

func (c *Client) grants(ctx context.Context, q *query, subject *wire.Subject, target Target) ([]Grant, error) {
	request := &wire.ListGrantsRequest{
		TenantId: c.tenant, Metadata: q.metadata, Context: q.wireContext, Subject: subject, PageSize: grantsPageSize,
	}
	request.Entity, request.Permission = q.target(target)
	what := fmt.Sprintf("the grants of %s:%s#%s", request.Entity.GetType(), request.Entity.GetId(), request.Permission)
	found, err := wholeList(what, nil, func(token string) ([]*wire.Grant, string, error) {
		request.ContinuousToken = token
		page, err := c.ask[wire.ListGrantsResponse](ctx, q, "/ringward.v1.Grants/List", request)
		if err == nil && page.SnapToken == "" {
			err = invalidResponse("a page of grants has no snap token")
		}
		return page.GetGrants(), page.GetContinuousToken(), err
	})
	if err != nil {
		return nil, err
	}
	return decodeAll(found, decodeGrant)
}

var effects = map[wire.Grant_Effect]Effect{
	wire.Grant_EFFECT_GRANT:     EffectGrant,
	wire.Grant_EFFECT_BAN:       EffectBan,
	wire.Grant_EFFECT_EXCEPTION: EffectException,
}

func decodeGrant(found *wire.Grant) (Grant, error) {
	grant := Grant{
		Entity: Entity{found.Entity.GetType(), found.Entity.GetId()}, Relation: found.Relation, Condition: found.Condition,
		Effect: effects[found.Effect], Direct: found.Direct, Chain: found.Chain,
		StartsAt: decodeTime(found.StartsAt), EndsAt: decodeTime(found.EndsAt),
		Partial: found.Partial, Bannable: found.Bannable, Required: found.Required,
	}
	if grant.Effect == "" {
		return Grant{}, invalidResponse("unknown effect %v of a grant", found.Effect)
	}
	if found.Subject != nil {
		grant.Subject = decodeSubject(found.Subject)
	}
	return grant, nil
}
