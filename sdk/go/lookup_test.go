package ringward

import (
	"fmt"
	"slices"
	"testing"

	"google.golang.org/grpc/codes"

	"ringward/internal/wire"
)

func TestSubjectsAreListedAnewWhenAWildcardStarts(t *testing.T) {
	f := newFake(t, replies(
		&wire.LookupSubjectsResponse{SubjectIds: []string{"ann"}, ContinuousToken: "a"},
		refusal(codes.InvalidArgument, "ERROR_CODE_INVALID_CONTINUOUS_TOKEN"),
		&wire.LookupSubjectsResponse{Everyone: true, ExcludedIds: []string{"bob"}},
	))
	found, err := f.LookupSubjects(t.Context(), SubjectType{Type: "user"}, view)
	wantError(t, err, nil, "")
	for id, isMember := range map[string]bool{"cy": true, "bob": false, "user:bob": false, "": false} {
		want(t, found.Contains(id), isMember)
	}
	wantError(t, errorOf(Collect(found.All())), ErrTooMany, "every user")
}

func TestPermittedListsIDsIfTheFilterIsTooLarge(t *testing.T) {
	permitted := func(count int, options ...LookupOption) (string, []any, error) {
		ids := &wire.PermissionLookupEntityResponse{EntityIds: slices.Repeat([]string{"a"}, count)}
		f := newFake(t, replies(refusal(codes.ResourceExhausted, "LIMIT"), ids))
		return f.Permitted(t.Context(), ann, documents, PostgreSQL, []any{7}, options...)
	}
	_, args, _ := permitted(2)
	want(t, fmt.Sprint(args), `[7 {"a","a"}]`)
	where, _, err := permitted(10_001)
	wantError(t, err, ErrTooMany, "10000")
	want(t, where, sqlFalse)
	_, _, err = permitted(10_001, Limit(10_001))
	wantError(t, err, nil, "")
}

func TestSQLRefusesWhatItCannotTranslate(t *testing.T) {
	all := Condition{Operator: OperatorAll}
	for text, c := range map[string]struct {
		Lookup
		Condition
		Dialect
	}{
		"dialect 0":        {documents, all, 0},
		`"ID"`:             {Lookup{}, all, SQLite},
		`operator ""`:      {documents, Condition{}, SQLite},
		`"owner"`:          {documents, Condition{Operator: OperatorIn, Column: "owner"}, SQLite},
		"declared as text": {documents, Condition{Operator: OperatorIsTrue}, PostgreSQL},
	} {
		where, _, err := c.SQL(Condition{Operator: OperatorNot, Operands: []Condition{c.Condition}}, c.Dialect, nil)
		wantError(t, err, ErrInvalidValue, text)
		want(t, where, sqlFalse)
	}
}
