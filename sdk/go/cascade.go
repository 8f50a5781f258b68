package ringward

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"ringward/internal/wire"
)

// minCascadeTimeout replaces a shorter timeout, which is meant for checks. The largest cascade can take a minute.
const minCascadeTimeout = 5 * time.Minute

// Cascade is the removal of entities with all that belongs to them.
type Cascade struct {
	Entities  []Entity
	BelongsTo []string // the relations that mean "belongs to", such as "project#organization"; no other is followed
}

// CascadeOptions are the options of [Client.ApplyCascade].
type CascadeOptions struct {
	LiftRestrictions bool   // accepts that remaining entities lose the plan's Restrictions
	Reason           string // for the history, in place of that of [WithReason]
}

// CascadePlan is what a cascade would do, and the request that [Client.ApplyCascade] repeats.
type CascadePlan struct {
	ID, Tenant string
	Cascade
	CascadeEffects
}

// CascadeResult is what a cascade did. That differs from its plan if there were writes in between.
type CascadeResult struct {
	SnapToken string
	RequestID string // under which the history has the cascade, and by which it can be undone
	CascadeEffects
}

// CascadeEffects is what a cascade would do, or did.
type CascadeEffects struct {
	Deleted      int // the number of relationships and attributes in all
	Types        []CascadeCount
	Shared       []SharedEntity
	Restrictions []LostRestriction
	Warnings     []string // why the request may not mean what you want
}

// CascadeCount is what the entities of one type lose in a cascade.
type CascadeCount struct {
	EntityType                string
	Entities                  int // how many are removed
	Relationships, Attributes int // of the removed entities
	References                int // relationships of remaining entities, whose subject is removed
}

// SharedEntity is an entity that stays in a cascade, because it also belongs to a remaining one.
type SharedEntity struct{ Entity, BelongsTo Entity }

// LostRestriction is a relationship or attribute whose deletion can allow more than is allowed now.
type LostRestriction struct {
	Row        string // the relationship, or the attribute without its value
	Permission string // one that the row restricts, such as "project.download"
	Operand    string // of that permission, by which the row restricts it
}

// PlanCascade returns what a cascade would do, and changes nothing. It needs the roles read and write-data, and fails
// with [ErrTooLarge] beyond 250 000 rows. Its timeout is five minutes, or the client's if that is longer; the context
// can set a shorter one.
func (c *Client) PlanCascade(ctx context.Context, cascade Cascade) (CascadePlan, error) {
	request, err := c.cascadeRequest(cascade)
	if err != nil {
		return CascadePlan{}, err
	}
	response, err := c.withCascadeTimeout().read[wire.CascadeResponse](ctx, "/ringward.v1.Cascade/Plan", request)
	if err != nil {
		return CascadePlan{}, err
	}
	if response.Summary.PlanId == "" {
		return CascadePlan{}, invalidResponse("the plan of the cascade has no id")
	}
	cascade = Cascade{slices.Clone(cascade.Entities), slices.Clone(cascade.BelongsTo)}
	return CascadePlan{response.Summary.PlanId, c.tenant, cascade, decodeEffects(response)}, nil
}

// ApplyCascade removes the entities of a plan in one transaction, with the timeout of [Client.PlanCascade]. It fails
// with [ErrPreconditionFailed] if the plan is outdated, or has restrictions that the options don't accept, and with
// [ErrInvalidValue] if it was made for another tenant. After [ErrUnavailable], plan again to find out whether the
// cascade was applied.
func (c *Client) ApplyCascade(ctx context.Context, plan CascadePlan, options CascadeOptions) (CascadeResult, error) {
	if plan.Tenant != c.tenant {
		return CascadeResult{}, fmt.Errorf("%w: the plan is for the tenant %q, but the client is for %q", ErrInvalidValue, plan.Tenant, c.tenant)
	}
	request, err := c.cascadeRequest(plan.Cascade)
	if err != nil {
		return CascadeResult{}, err
	}
	request.PlanId, request.LiftRestrictions = plan.ID, options.LiftRestrictions
	if options.Reason != "" {
		c = c.Using(WithReason(options.Reason))
	}
	response, err := c.withCascadeTimeout().change[wire.CascadeResponse](ctx, "/ringward.v1.Cascade/Apply", request)
	if err != nil {
		return CascadeResult{}, err
	}
	if response.Summary.SnapToken == "" {
		return CascadeResult{}, invalidResponse("the cascade returned no snap token")
	}
	return CascadeResult{response.Summary.SnapToken, response.Summary.RequestId, decodeEffects(response)}, nil
}

func (c *Client) cascadeRequest(cascade Cascade) (*wire.CascadeRequest, error) {
	var e encoder
	request := &wire.CascadeRequest{TenantId: c.tenant}
	for _, entity := range cascade.Entities {
		request.Entities = append(request.Entities, e.entity(entity))
	}
	for _, text := range cascade.BelongsTo {
		entityType, relation, _ := strings.Cut(text, "#")
		if !isName(entityType) || !isName(relation) {
			e.fail(fmt.Errorf("%w: expected type#relation, such as project#organization, got %q", ErrInvalidReference, text))
		}
		request.BelongsTo = append(request.BelongsTo, &wire.RelationReference{Type: entityType, Relation: relation})
	}
	return request, e.err
}

func (c *Client) withCascadeTimeout() *Client {
	if c.timeout == 0 {
		return c
	}
	return c.Using(WithTimeout(max(c.timeout, minCascadeTimeout)))
}

// join merges the messages of one attempt into whole. It fails unless they include the summary.
func (c *Client) join(ctx context.Context, call call, whole *wire.CascadeResponse) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := c.openStream(ctx, call.method, call.request)
	if err != nil {
		return err
	}
	whole.Reset() // an earlier attempt may have received a part
	for {
		var part wire.CascadeResponse
		if err := stream.RecvMsg(&part); err == io.EOF {
			break
		} else if err != nil {
			return c.failureOf(ctx, err)
		}
		proto.Merge(whole, &part)
	}
	if whole.Summary == nil {
		return &CallFailed{Code: codes.Unavailable, Message: c.address + " ended its answer without a summary", kind: ErrUnavailable}
	}
	return nil
}

func decodeEffects(response *wire.CascadeResponse) CascadeEffects {
	entity := func(text string) Entity {
		entityType, id, _ := strings.Cut(text, ":")
		return Entity{entityType, id}
	}
	effects := CascadeEffects{Deleted: int(response.Summary.Deleted), Warnings: response.Summary.Warnings}
	for _, each := range response.Summary.Types {
		effects.Types = append(effects.Types, CascadeCount{
			each.EntityType, int(each.Entities), int(each.Relationships), int(each.Attributes), int(each.References),
		})
	}
	for _, each := range response.Shared {
		effects.Shared = append(effects.Shared, SharedEntity{entity(each.Entity), entity(each.BelongsTo)})
	}
	for _, each := range response.Restrictions {
		effects.Restrictions = append(effects.Restrictions, LostRestriction{each.Row, each.Permission, each.Operand})
	}
	return effects
}
