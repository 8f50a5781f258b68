package ringward

import (
	"encoding/json"
	"math"
	"testing"
	"time"
)

func TestZeroValuesNeverWidenAChange(t *testing.T) {
	f, all := newFake(t, replies(allowed)), Match{}.Entity(plan)
	for _, selection := range []Selection{
		nil, Relationship{}, plan.Relationship("", ann), plan.Relationship("owner", nil),
		all.Relation(""), all.Attribute(""), all.Subject(nil), all.SubjectType(""), all.Subject(Entity{}),
		all.Subject(Entity{Type: "user"}), all.Subject(SubjectSet{Entity: ann}), all.Subject(Everyone{}),
		all.Subject(Entity{"user", "*"}), all.EntityType("document"), all.Attribute("public").Subject(ann),
		Match{}.Subject(ann).Entity(Entity{Type: "document"}), Match{}.Subject(ann).EntityType(""),
	} {
		one := []Selection{selection}
		for _, change := range []Change{{Delete: one}, {MustExist: one}, {MustNotExist: one}} {
			wantError(t, errorOf(f.Apply(t.Context(), change)), ErrInvalidReference, "")
		}
	}
	want(t, f.calls.Load(), 0)
}

func TestInexactValuesAreRefused(t *testing.T) {
	f := newFake(t, replies(allowed))
	for _, fact := range []Fact{
		owner.Until(time.Time{}), owner.From(time.Time{}), Attribute{plan, "a", nil}, Attribute{plan, "a", "\xff"},
		Attribute{plan, "a", int64(1 << 31)}, Attribute{plan, "a", []int64{0, -1<<31 - 1}},
	} {
		wantError(t, errorOf(f.Write(t.Context(), fact)), ErrInvalidValue, "")
	}
	cycle := map[string]any{}
	cycle["a"], cycle["b"] = cycle, cycle
	for _, value := range []any{
		int64(1<<53 + 1), []int64{math.MinInt64}, uint64(1 << 63), json.Number("9007199254740993"), math.NaN(),
		[]byte("a"), struct{}{}, map[int]int{}, cycle, "\xff",
	} {
		wantError(t, f.Require(t.Context(), ann, view, ContextData(map[string]any{"x": value})), ErrInvalidValue, "")
	}
}

func TestContextTakesPlainValues(t *testing.T) {
	type role string
	var e encoder
	number := int64(1 << 53)
	values := []any{&number, []role{"a"}, []string(nil), (*time.Time)(nil), time.Unix(0, 0).UTC(), map[role]bool{"b": true}}
	text, _ := json.Marshal(e.contextValue(values, "context", 0).AsInterface())
	wantError(t, e.err, nil, "")
	want(t, string(text), `[9007199254740992,["a"],[],null,"1970-01-01T00:00:00Z",{"b":true}]`)
}

func TestParseEntity(t *testing.T) {
	entity, _ := ParseEntity("user:urn:a")
	want(t, entity, Entity{"user", "urn:a"})
	for _, text := range []string{"ann", "user:", ":ann", "user:*", "team:a#member"} {
		wantError(t, errorOf(ParseEntity(text)), ErrInvalidReference, text)
	}
}
