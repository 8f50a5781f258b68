package main

import (
	"encoding/json"
	"errors"
	"maps"
	"strings"
	"time"

	"ringward"
)

type object = map[string]any

// item is a fact, a selection, or the parts of a match.
type item struct {
	Entity, Relation, Attribute *string
	Subject                     any
	Value                       json.RawMessage
	Kind                        string
	Match                       *item
	StartsAt                    *int64 `json:"starts_at"`
	EndsAt                      *int64 `json:"ends_at"`
}

func mapped[From, To any](items []From, convert func(From) To) []To {
	converted := make([]To, len(items))
	for i, each := range items {
		converted[i] = convert(each)
	}
	return converted
}

// entityOf leaves validation to the call that uses the entity.
func entityOf(text string) ringward.Entity {
	entityType, id, _ := strings.Cut(text, ":")
	return ringward.Entity{Type: entityType, ID: id}
}

func subjectOf(given any) ringward.Subject {
	switch given := given.(type) {
	case string:
		return entityOf(given)
	case object:
		if name, ok := given["everyone"].(string); ok {
			return ringward.Everyone{Type: name}
		}
		return ringward.SubjectSet{Entity: entityOf(given["set"].(string)), Relation: given["relation"].(string)}
	}
	return nil
}

func questionOf(check [3]any) ringward.Question {
	return ringward.Question{Subject: subjectOf(check[0]), Target: entityOf(check[2].(string)).Permission(check[1].(string))}
}

var kinds = map[string]func(json.RawMessage) any{
	"boolean": valueOf[bool], "string": valueOf[string], "integer": valueOf[int], "double": valueOf[float64],
}

// valueOf returns a T or a slice of T; or else the raw JSON, which the client refuses.
func valueOf[T any](raw json.RawMessage) any {
	var one T
	var many []T
	if json.Unmarshal(raw, &one) == nil {
		return one
	}
	if json.Unmarshal(raw, &many) == nil {
		return many
	}
	return raw
}

func (i item) fact() ringward.Fact {
	if i.Attribute != nil {
		return ringward.Attribute{Entity: entityOf(*i.Entity), Name: *i.Attribute, Value: kinds[i.Kind](i.Value)}
	}
	r := entityOf(*i.Entity).Relationship(*i.Relation, subjectOf(i.Subject))
	if i.StartsAt != nil {
		r = r.From(time.Unix(*i.StartsAt, 0))
	}
	if i.EndsAt != nil {
		r = r.Until(time.Unix(*i.EndsAt, 0))
	}
	return r
}

func (i item) selection() ringward.Selection {
	if i.Match != nil {
		return i.Match.match()
	}
	return i.fact().(ringward.Relationship)
}

func (i item) match() (m ringward.Match) {
	if i.Entity != nil && strings.Contains(*i.Entity, ":") {
		m = m.Entity(entityOf(*i.Entity))
	} else if i.Entity != nil {
		m = m.EntityType(*i.Entity)
	}
	if text, ok := i.Subject.(string); ok && !strings.Contains(text, ":") {
		m = m.SubjectType(text)
	} else if i.Subject != nil {
		m = m.Subject(subjectOf(i.Subject))
	}
	if i.Relation != nil {
		m = m.Relation(*i.Relation)
	}
	if i.Attribute != nil {
		m = m.Attribute(*i.Attribute)
	}
	return m
}

func plainFacts[F ringward.Fact](facts []F) []object {
	return mapped(facts, func(fact F) object { return plainFact(fact) })
}

func plainFact(fact ringward.Fact) object {
	if a, ok := fact.(ringward.Attribute); ok {
		return object{"entity": a.Entity.String(), "attribute": a.Name, "value": a.Value}
	}
	r := fact.(ringward.Relationship)
	plain := object{"entity": r.Entity.String(), "relation": r.Relation, "subject": plainSubject(r.Subject)}
	if r.StartsAt != nil {
		plain["starts_at"] = r.StartsAt.Unix()
	}
	if r.EndsAt != nil {
		plain["ends_at"] = r.EndsAt.Unix()
	}
	return plain
}

func plainSubject(subject ringward.Subject) any {
	switch subject := subject.(type) {
	case ringward.SubjectSet:
		return object{"set": subject.Entity.String(), "relation": subject.Relation}
	case ringward.Everyone:
		return object{"everyone": subject.Type}
	}
	return subject.(ringward.Entity).String()
}

func plainExpansion(e ringward.Expansion) object {
	return object{
		"entity": e.Entity.String(), "permission": e.Permission, "operator": e.Operator, "values": e.Values,
		"children": mapped(e.Children, plainExpansion), "subjects": mapped(e.Subjects, plainSubject),
	}
}

func plainGrant(g ringward.Grant) object {
	plain := object{
		"entity": g.Entity.String(), "relation": g.Relation, "condition": g.Condition, "effect": g.Effect, "chain": g.Chain,
		"direct": g.Direct, "partial": g.Partial, "bannable": g.Bannable, "required": g.Required,
	}
	if g.Subject != nil {
		maps.Copy(plain, plainFact(ringward.Relationship{
			Entity: g.Entity, Relation: g.Relation, Subject: g.Subject, StartsAt: g.StartsAt, EndsAt: g.EndsAt,
		}))
	}
	return plain
}

func plainCondition(c ringward.Condition) object {
	return object{"operator": c.Operator, "operands": mapped(c.Operands, plainCondition), "column": c.Column, "values": c.Values}
}

func plainResult(result ringward.Result, err error) (any, error) {
	return object{"snap_token": result.SnapToken, "deleted": result.Deleted}, err
}

func plainEffects(e ringward.CascadeEffects) object {
	return object{
		"deleted": e.Deleted, "warnings": e.Warnings,
		"types": mapped(e.Types, func(c ringward.CascadeCount) object {
			return object{
				"entity_type": c.EntityType, "entities": c.Entities,
				"relationships": c.Relationships, "attributes": c.Attributes, "references": c.References,
			}
		}),
		"shared": mapped(e.Shared, func(s ringward.SharedEntity) object {
			return object{"entity": s.Entity.String(), "belongs_to": s.BelongsTo.String()}
		}),
		"restrictions": mapped(e.Restrictions, func(r ringward.LostRestriction) object {
			return object{"row": r.Row, "permission": r.Permission, "operand": r.Operand}
		}),
	}
}

func (r request) change() ringward.Change {
	return ringward.Change{
		MustExist: mapped(r.MustExist, item.selection), MustNotExist: mapped(r.MustNotExist, item.selection),
		Delete: mapped(r.Delete, item.selection), Write: mapped(r.Write, item.fact), Reason: r.Reason,
	}
}

func plainPreview(p ringward.Preview) object {
	return object{
		"may_widen": p.MayWiden, "may_narrow": p.MayNarrow, "snap_token": p.SnapToken,
		"permissions": mapped(p.Permissions, func(i ringward.PermissionImpact) object {
			return object{
				"permission": i.Permission, "may_widen": i.MayWiden, "may_narrow": i.MayNarrow,
				"incomplete": i.Incomplete, "summary": i.Summary, "changes": mapped(i.Changes, plainAccessChange),
			}
		}),
	}
}

func plainAccessChange(c ringward.AccessChange) object {
	plain := object{
		"kind": c.Kind, "subject_type": c.SubjectType, "everyone": c.Everyone, "subjects": c.Subjects,
		"entities": c.Entities, "unstored_entities": c.UnstoredEntities, "as_of": nil,
		"examples": mapped(c.Examples, func(e ringward.ChangedCheck) object {
			return object{"entity_id": e.EntityID, "subject_id": e.SubjectID}
		}),
	}
	if c.AsOf != nil {
		plain["as_of"] = c.AsOf.Unix()
	}
	return plain
}

var errorKinds = map[string]error{
	"Denied":             ringward.ErrDenied,
	"TooMany":            ringward.ErrTooMany,
	"InvalidReference":   ringward.ErrInvalidReference,
	"PreconditionFailed": ringward.ErrPreconditionFailed,
	"TooLarge":           ringward.ErrTooLarge,
	"Unavailable":        ringward.ErrUnavailable,
}

func plainError(err error) object {
	plain := object{"kind": "Other", "text": err.Error()}
	if failure, ok := errors.AsType[*ringward.CallFailed](err); ok {
		plain["kind"], plain["code"], plain["reason"] = "CallFailed", int(failure.Code), failure.Reason
		plain["outside_schema"] = ringward.IsOutsideSchema(err)
	}
	for name, kind := range errorKinds {
		if errors.Is(err, kind) {
			plain["kind"] = name
		}
	}
	return plain
}
