package ringward

import (
	"fmt"
	"strings"
	"time"
)

// Entity is one entity or subject. Its ID never stands for a subject set or a wildcard: a call fails if it is empty,
// or has a blank or any of "#$*". So an untrusted ID cannot widen a grant.
type Entity struct{ Type, ID string }

// ParseEntity reads "type:id".
func ParseEntity(text string) (Entity, error) {
	entityType, id, _ := strings.Cut(text, ":")
	if !isName(entityType) || !isID(id) {
		return Entity{}, invalidEntity(text)
	}
	return Entity{entityType, id}, nil
}

// Permission returns a permission or relation of the entity, for a check.
func (e Entity) Permission(name string) Permission { return Permission{e, name} }

// Relationship returns the permanent relationship of a subject to the entity.
func (e Entity) Relationship(relation string, subject Subject) Relationship {
	if subject != nil {
		subject = subject.AsSubject()
	}
	return Relationship{Entity: e, Relation: relation, Subject: subject}
}

// SubjectSet is all subjects that have a relation to an entity, such as the members of a team.
type SubjectSet struct {
	Entity   Entity
	Relation string
}

// Everyone is every subject of a type, for a relation that declares "@type:*".
type Everyone struct{ Type string }

// Subject is an [Entity], a [SubjectSet] or [Everyone], or a value that converts itself to one of these. The client
// returns only these three types.
type Subject interface{ AsSubject() Subject }

func (e Entity) AsSubject() Subject     { return e }
func (s SubjectSet) AsSubject() Subject { return s }
func (e Everyone) AsSubject() Subject   { return e }

func (e Entity) String() string     { return e.Type + ":" + e.ID }
func (s SubjectSet) String() string { return s.Entity.String() + "#" + s.Relation }
func (e Everyone) String() string   { return e.Type + ":*" }

// Permission is a permission or relation of one entity.
type Permission struct {
	Entity Entity
	Name   string
}

// Target is what a check asks for: a [Permission], or a value that converts itself to one.
type Target interface{ AsPermission() Permission }

func (p Permission) AsPermission() Permission { return p }
func (p Permission) String() string           { return p.Entity.String() + "#" + p.Name }

// Relationship relates a subject to an entity. It holds from StartsAt until EndsAt, in whole seconds; nil means no
// limit. A zero time is refused.
type Relationship struct {
	Entity           Entity
	Relation         string
	Subject          Subject
	StartsAt, EndsAt *time.Time
}

// From returns the relationship with a start.
func (r Relationship) From(start time.Time) Relationship {
	r.StartsAt = &start
	return r
}

// Until returns the relationship with an end.
func (r Relationship) Until(end time.Time) Relationship {
	r.EndsAt = &end
	return r
}

func (r Relationship) String() string {
	return fmt.Sprintf("%v#%s@%v", r.Entity, r.Relation, r.Subject)
}

// Attribute is an attribute of an entity. Its value is a bool, string, int or float64, or a slice of one of these.
// Writes also take int32 and int64. An integer must fit into 32 bits.
type Attribute struct {
	Entity Entity
	Name   string
	Value  any
}

// Fact is a [Relationship] or an [Attribute].
type Fact interface{ encodeFact(*encoder, *encodedFacts) }
