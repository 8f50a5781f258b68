package ringward

import (
	"fmt"

	"ringward/internal/wire"
)

// Selection is a [Relationship], whatever its times, or a [Match].
type Selection interface {
	// filters returns at least one filter, that for relationships first.
	filters(*encoder) []*wire.DataFilter
}

// Match selects stored relationships or attributes. Each method returns a narrower copy:
//
//	ringward.Match{}.Entity(plan).Relation("viewer")
//
// A part that is not given matches everything. One that is given empty, or twice, fails the call.
//
// In a change, the entity or the subject needs an id. An entity alone also selects its attributes, except in
// [Change.MustExist].
type Match struct {
	entity              *wire.EntityFilter
	subject             *wire.SubjectFilter
	relation, attribute string
	encoder             encoder
}

// Entity selects one entity.
func (m Match) Entity(entity Entity) Match {
	id := m.encoder.entity(entity).Id
	m = m.EntityType(entity.Type)
	m.entity.Ids = []string{id}
	return m
}

// EntityType selects all entities of a type.
func (m Match) EntityType(name string) Match {
	m.encoder.refuseRepeated("entity", m.entity != nil)
	m.entity = &wire.EntityFilter{Type: m.encoder.name(name)}
	return m
}

// Relation selects one relation.
func (m Match) Relation(name string) Match {
	m.encoder.refuseRepeated("relation", m.relation != "")
	m.relation = m.encoder.name(name)
	return m
}

// Subject selects one subject. An [Entity] also selects its subject sets.
func (m Match) Subject(subject Subject) Match {
	encoded := m.encoder.subject(subject)
	m = m.SubjectType(encoded.Type)
	m.subject.Ids, m.subject.Relation = []string{encoded.Id}, encoded.Relation
	return m
}

// SubjectType selects all subjects of a type.
func (m Match) SubjectType(name string) Match {
	m.encoder.refuseRepeated("subject", m.subject != nil)
	m.subject = &wire.SubjectFilter{Type: m.encoder.name(name)}
	return m
}

// Attribute selects one attribute, and no relationships.
func (m Match) Attribute(name string) Match {
	m.encoder.refuseRepeated("attribute", m.attribute != "")
	m.attribute = m.encoder.name(name)
	return m
}

func (m Match) filters(e *encoder) []*wire.DataFilter {
	var all []*wire.DataFilter
	if m.attribute == "" {
		all = append(all, &wire.DataFilter{Kind: &wire.DataFilter_TupleFilter{TupleFilter: m.tupleFilter(e)}})
	}
	if m.attribute != "" || (m.relation == "" && m.subject == nil) {
		all = append(all, &wire.DataFilter{Kind: &wire.DataFilter_AttributeFilter{AttributeFilter: m.attributeFilter(e)}})
	}
	return all
}

func (r Relationship) filters(e *encoder) []*wire.DataFilter {
	return []*wire.DataFilter{{Kind: &wire.DataFilter_Tuple{Tuple: e.tuple(r)}}}
}

func (m Match) tupleFilter(e *encoder) *wire.TupleFilter {
	e.fail(m.encoder.err)
	if m.attribute != "" {
		e.fail(fmt.Errorf("%w: a Match for relationships has the attribute %q", ErrInvalidReference, m.attribute))
	}
	return &wire.TupleFilter{Entity: m.entity, Relation: m.relation, Subject: m.subject}
}

func (m Match) attributeFilter(e *encoder) *wire.AttributeFilter {
	e.fail(m.encoder.err)
	if m.relation != "" || m.subject != nil {
		e.fail(fmt.Errorf("%w: a Match for attributes cannot have a relation or subject", ErrInvalidReference))
	}
	filter := &wire.AttributeFilter{Entity: m.entity}
	if m.attribute != "" {
		filter.Attributes = []string{m.attribute}
	}
	return filter
}

func (e *encoder) filters(selection Selection) []*wire.DataFilter {
	if selection == nil {
		e.fail(fmt.Errorf("%w: a selection is nil", ErrInvalidReference))
		return []*wire.DataFilter{nil}
	}
	return selection.filters(e)
}

func (e *encoder) refuseRepeated(part string, isRepeated bool) {
	if isRepeated {
		e.fail(fmt.Errorf("%w: the %s of a Match is given twice; use one Match for each", ErrInvalidReference, part))
	}
}
