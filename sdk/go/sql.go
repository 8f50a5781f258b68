package ringward

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"unicode/utf8"
)

// Dialect is a dialect of SQL.
type Dialect int

const (
	PostgreSQL Dialect = iota + 1 // placeholders are $1, $2 …
	SQLite                        // placeholders are ?1, ?2 …
)

// Column is a column or other SQL expression, with its type. The expression goes into the query as it is, so it must
// not come from untrusted input.
type Column struct{ expression, kind string }

// Text is a column of text. Ids match exactly under any collation.
func Text(expression string) Column { return Column{expression, "text"} }

// Integer is a column of integers. The id "007" does not match 7.
func Integer(expression string) Column { return Column{expression, "integer"} }

// BigInt is as [Integer], and faster for PostgreSQL's bigint.
func BigInt(expression string) Column { return Column{expression, "bigint"} }

// UUID is a column of PostgreSQL's type uuid, whose ids are in lower case with hyphens. On SQLite it is as [Text].
func UUID(expression string) Column { return Column{expression, "uuid"} }

// Boolean is the column of a boolean attribute.
func Boolean(expression string) Column { return Column{expression, "boolean"} }

// SQL translates a condition for the lookup's columns. The result is in parentheses, and may be NULL in place of false.
//
// args are the parameters that the query has so far; allArgs is a copy with one more string for each set of ids.
// With an error, where matches no row, because query builders take an empty condition for all rows.
func (l Lookup) SQL(condition Condition, dialect Dialect, args []any) (where string, allArgs []any, err error) {
	t := translator{lookup: l, dialect: dialect, args: slices.Clone(args)}
	if dialect != PostgreSQL && dialect != SQLite {
		t.refuseValue("unknown SQL dialect %d", dialect)
	}
	// A missing column fails for every subject, not only for those whose filter uses it.
	t.column("")
	for name := range l.Columns {
		t.column(name)
	}
	if where = t.translate(condition); t.err != nil {
		return sqlFalse, args, t.err
	}
	return where, t.args, nil
}

const (
	sqlFalse  = "(1 = 0)"
	sqlTrue   = "(1 = 1)"
	fewValues = 64
)

var (
	isUUID         = regexp.MustCompile(`^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`).MatchString
	escapeElement  = strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace
	largeSetNumber atomic.Uint64
)

type translator struct {
	encoder
	lookup  Lookup
	dialect Dialect
	args    []any
}

func (t *translator) translate(c Condition) string {
	if !c.Operator.takes(len(c.Operands)) {
		t.refuseValue("unknown operator %q with %d operands", c.Operator, len(c.Operands))
		return ""
	}
	switch c.Operator {
	case OperatorAny:
		return t.join(c.Operands, " OR ", sqlFalse)
	case OperatorAll:
		return t.join(c.Operands, " AND ", sqlTrue)
	case OperatorNot: // NOT would leave NULL as it is
		return "(" + t.translate(c.Operands[0]) + " IS NOT TRUE)"
	}
	column := t.column(c.Column)
	if (column.kind == "boolean") != (c.Operator == OperatorIsTrue) {
		t.refuseValue("the filter tests %s with %q, but it is declared as %s", column.expression, c.Operator, column.kind)
	}
	if c.Operator == OperatorIsTrue {
		return "((" + column.expression + ") IS TRUE)"
	}
	ids := slices.DeleteFunc(slices.Clone(c.Values), func(id string) bool { return !t.canHold(column, id) })
	switch {
	case len(ids) == 0:
		return sqlFalse
	case t.dialect == SQLite:
		return t.inJSON(column, ids)
	}
	return t.inArray(column, ids)
}

func (t *translator) join(operands []Condition, separator, empty string) string {
	if len(operands) == 0 {
		return empty
	}
	parts := make([]string, len(operands))
	for i, operand := range operands {
		parts[i] = t.translate(operand)
	}
	return "(" + strings.Join(parts, separator) + ")"
}

func (t *translator) column(name string) Column {
	column := t.lookup.Columns[name]
	if name == "" {
		name, column = "ID", t.lookup.ID
	}
	if column.expression == "" {
		t.refuseValue("the lookup of %s has no column for %q", t.lookup.Type, name)
	}
	return column
}

// canHold reports whether a value of the column has exactly this text. Other ids name no row.
func (t *translator) canHold(column Column, id string) bool {
	switch {
	case column.kind == "integer" || column.kind == "bigint":
		number, err := strconv.ParseInt(id, 10, 64)
		return err == nil && strconv.FormatInt(number, 10) == id
	case column.kind == "uuid" && t.dialect == PostgreSQL:
		return isUUID(id)
	}
	return utf8.ValidString(id) && !strings.ContainsRune(id, 0)
}

// inJSON compares twice: with the column's collation and affinity, which its index has, and byte by byte.
func (t *translator) inJSON(column Column, ids []string) string {
	array, err := json.Marshal(ids)
	t.fail(err)
	t.args = append(t.args, string(array))
	set := fmt.Sprintf("(SELECT value FROM json_each(?%d))", len(t.args))
	keys := set
	if column.kind == "integer" || column.kind == "bigint" { // an expression has no affinity that would convert them
		keys = fmt.Sprintf("(SELECT CAST(value AS INTEGER) FROM json_each(?%d))", len(t.args))
	}
	return fmt.Sprintf("((%[1]s) IN %[2]s AND CAST((%[1]s) AS TEXT) COLLATE BINARY IN %[3]s)", column.expression, keys, set)
}

// inArray passes the array as its text, which every driver can send.
func (t *translator) inArray(column Column, ids []string) string {
	kind := column.kind // PostgreSQL hashes an array only if it has the column's own type
	elements := make([]string, len(ids))
	for i, id := range ids {
		elements[i] = `"` + escapeElement(id) + `"`
		if kind == "integer" {
			if _, err := strconv.ParseInt(id, 10, 32); err != nil {
				kind = "bigint"
			}
		}
	}
	t.args = append(t.args, "{"+strings.Join(elements, ",")+"}")
	set := fmt.Sprintf("ANY (CAST($%d AS %s[]))", len(t.args), kind)
	test := fmt.Sprintf("(%s) = %s", column.expression, set)
	if kind == "text" { // the first test can use an index, and the second is exact
		test += fmt.Sprintf(` AND CAST((%s) AS text) COLLATE "C" = %s`, column.expression, set)
	}
	// From its sixth run on, PostgreSQL may plan a prepared statement without the array, and then searches it for each
	// row. pgx prepares statements by their text, so one with a large set gets a text of its own.
	if len(ids) > fewValues {
		test += fmt.Sprintf(" /* %d */", largeSetNumber.Add(1))
	}
	return "(" + test + ")"
}
