package ringward

import (
	"errors"
	"testing"
	"time"
)

func TestOptionsThatWouldBeWidenedOrDroppedAreRefused(t *testing.T) {
	ctx, f, all := t.Context(), newFake(t, replies(noMethod)), Match{}.EntityType("document")
	count := func(match Match, options ...ReadOption) error { return errorOf(f.Count(ctx, match, options...)) }
	watch := func(options ...WatchOption) error { return errorOf(Collect(f.WatchWith(ctx, "", options...))) }
	for kind, errs := range map[error][]error{
		ErrInvalidReference: {
			count(all, IDPrefix("")), count(all, IDPrefix("a*")), count(all, IDPrefix("a"), IDPrefix("b")),
			count(Match{}, IDPrefix("a")), count(Match{}.Entity(plan), IDPrefix("a")),
			count(all, Relations()), count(all, Relations("")), count(all, RelationsOption{}),
			count(all, Relations("a"), Relations("b")), count(all.Relation("a"), Relations("b")),
			errorOf(Collect(f.RelationshipsWith(ctx, all, Relations()))),
			watch(Relations()), watch(EntityTypes()), watch(EntityTypes("a", "")), watch(EntityTypes("a"), EntityTypes("b")),
		},
		ErrInvalidValue: {
			count(all, Contextual(owner)), count(all, SchemaVersion("v")), count(all, MaxStaleness(-1)),
			errorOf(Collect(f.AttributesWith(ctx, all, ContextData(map[string]any{"a": 1})))),
			errorOf(f.EntitiesPage(ctx, ann, documents, 0, "")),
			errorOf(f.SubjectsPage(ctx, SubjectType{Type: "user"}, view, -1, "")),
			errorOf(f.NotAfter(time.Time{}).Write(ctx, owner)),
		},
	} {
		for i, err := range errs {
			if !errors.Is(err, kind) {
				t.Errorf("case %d: got %v, want %v", i, err, kind)
			}
		}
	}
	want(t, f.calls.Load(), 0)
}
