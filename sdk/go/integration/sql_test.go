package integration

import (
	"database/sql"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	_ "github.com/jackc/pgx/v5/stdlib"
	_ "github.com/lib/pq"

	"ringward"
	"ringward/integration/schema"
)

const uuid = "0b9f6f0e-7c1d-4e55-9a3b-5d2f4c6e8a1"

// keyType is a type of key columns. A careless comparison confuses its ids with each other, or with the lookalikes,
// which no row has.
type keyType struct {
	sql             string
	column          func(string) ringward.Column
	ids, lookalikes []string
}

var keyTypes = []keyType{
	{"varchar(4) COLLATE nocase", ringward.Text, []string{"abc", "ABC", "NULL", "{a,'", "é", "7"}, []string{"Abc", "NULLs", "07"}},
	{"integer", ringward.Integer, []string{"7", "0", "-1", "8"}, []string{"007", "+8", "-0", "7.0", "x", "4294967303"}},
	{"bigint", ringward.BigInt, []string{"7", "9007199254740992", "9007199254740993", "9223372036854775807"}, []string{"007", "9223372036854775808"}},
	{"uuid", ringward.UUID, []string{uuid + "0", uuid + "1", uuid + "2"}, []string{strings.ToUpper(uuid) + "0", "{" + uuid + "1}", "x"}},
}

// database is one connection. query returns the first column, sorted.
type database struct {
	name    string
	dialect ringward.Dialect
	query   func(text string, args ...any) []string
}

func databases(t *testing.T) []database {
	uri := environment(t, "TEST_DATABASE")
	standard := func(driver, source string, dialect ringward.Dialect) database {
		db := must(sql.Open(driver, source))
		db.SetMaxOpenConns(1)
		t.Cleanup(func() { db.Close() })
		return database{driver, dialect, func(text string, args ...any) []string { return scan(t, must(db.Query(text, args...))) }}
	}
	direct := func(mode pgx.QueryExecMode) database {
		conn := must(pgx.Connect(t.Context(), uri))
		t.Cleanup(func() { conn.Close(t.Context()) })
		return database{"pgx " + mode.String(), ringward.PostgreSQL, func(text string, args ...any) []string {
			return scan(t, must(conn.Query(t.Context(), text, append([]any{mode}, args...)...)))
		}}
	}
	all := []database{
		direct(pgx.QueryExecModeCacheStatement), direct(pgx.QueryExecModeSimpleProtocol),
		standard("pgx", uri, ringward.PostgreSQL), standard("postgres", uri, ringward.PostgreSQL),
		standard("sqlite", ":memory:", ringward.SQLite),
	}
	all[0].query("CREATE COLLATION IF NOT EXISTS nocase (provider = icu, locale = 'und-u-ks-level2', deterministic = false)")
	return all
}

type rows interface {
	Next() bool
	Scan(...any) error
	Err() error
}

func scan(t *testing.T, rows rows) (found []string) {
	for rows.Next() {
		found = append(found, "")
		want(t, rows.Scan(&found[len(found)-1]), nil)
	}
	want(t, rows.Err(), nil)
	slices.Sort(found)
	return found
}

// randomData returns facts, and the rows that agree with them as SQL: id, folder, viewer, blocked, public, locked.
func randomData(random *rand.Rand, key keyType) (facts []ringward.Fact, values []string) {
	all := slices.Concat(key.ids, key.lookalikes)
	pick := func(ids []string) string { return ids[random.IntN(len(ids))] }
	literal := func(value any) string {
		if text, ok := value.(string); ok {
			return "'" + strings.ReplaceAll(text, "'", "''") + "'"
		}
		return fmt.Sprint(value)
	}
	maybe := func(value any, fact ringward.Fact) string {
		if random.IntN(3) == 0 {
			return "NULL"
		}
		if r, ok := fact.(ringward.Relationship); ok && random.IntN(6) == 0 {
			fact = r.From(time.Now().AddDate(1, 0, 0))
		}
		facts = append(facts, fact)
		return literal(value)
	}
	for i, id := range all {
		d, folder, viewer, blocked := schema.Document(id), pick(key.ids), pick(key.ids), pick(key.ids)
		public, locked := random.IntN(3) > 0, random.IntN(3) == 0
		row := []string{
			literal(id),
			maybe(folder, d.Folder().Is(schema.Folder(folder))),
			maybe(viewer, d.Viewer().Is(schema.User(viewer))),
			maybe(blocked, d.Blocked().Is(schema.User(blocked))),
			maybe(public, d.Public().Is(public)),
			maybe(locked, d.Locked().Is(locked)),
		}
		if i < len(key.ids) {
			values = append(values, "("+strings.Join(row, ", ")+")")
		}
		for range 3 {
			facts = append(facts, schema.Folder(id).Viewer().Is(schema.User(pick(all))))
		}
	}
	return append(facts,
		schema.Document(pick(all)).Viewer().Is(schema.Types.User.Everyone()),
		schema.Document(pick(all)).Viewer().Is(schema.Folder(pick(all)).Viewer()),
	), values
}

func randomLookups(random *rand.Rand, key keyType) []ringward.Lookup {
	maybe := func(column ringward.Column) ringward.Column {
		return []ringward.Column{{}, column, column}[random.IntN(3)]
	}
	documents := schema.Types.Document.WithColumns(schema.DocumentColumns{
		ID:          key.column("d.id"),
		Folder:      maybe(key.column("coalesce(folder, NULL)")),
		Viewer_User: maybe(key.column("viewer")),
		Blocked:     maybe(key.column("blocked")),
		Public:      maybe(ringward.Boolean("public")),
		Locked:      maybe(ringward.Boolean("locked OR FALSE")),
	})
	return []ringward.Lookup{documents.View(), documents.Edit(), documents.Discover(), documents.Viewer()}
}

func TestSQLAgreesWithCheck(t *testing.T) {
	all, partial := databases(t), 0
	for seed := range 20 {
		client, random, key := newTenant(t), rand.New(rand.NewPCG(uint64(seed), 0)), keyTypes[seed%len(keyTypes)]
		facts, values := randomData(random, key)
		must(client.Write(t.Context(), facts...))
		table := fmt.Sprint("documents", seed)
		columns := fmt.Sprintf("(id %[1]s, folder %[1]s, viewer %[1]s, blocked %[1]s, public boolean, locked boolean)", key.sql)
		for _, db := range all {
			db.query("CREATE TEMP TABLE " + table + columns)
			db.query("INSERT INTO " + table + " VALUES " + strings.Join(values, ", "))
		}
		for _, id := range slices.Concat(key.ids, key.lookalikes) {
			for _, lookup := range randomLookups(random, key) {
				target := func(id string) ringward.Target { return schema.Document(id).AsEntity().Permission(lookup.Permission) }
				allowed := must(ringward.Filter(t.Context(), client, schema.User(id), slices.Sorted(slices.Values(key.ids)), target))
				if 0 < len(allowed) && len(allowed) < len(key.ids) {
					partial++
				}
				for _, db := range all {
					where, args, err := client.Permitted(t.Context(), schema.User(id), lookup, db.dialect, nil)
					want(t, err, nil)
					if found := db.query("SELECT CAST(id AS text) FROM "+table+" d WHERE "+where, args...); !slices.Equal(found, allowed) {
						t.Fatalf("seed %d, %s: %s with %v selects %v, want %v", seed, db.name, where, args, found, allowed)
					}
				}
			}
		}
	}
	want(t, partial > 200, true)
}

func TestSQLBetweenOtherConditions(t *testing.T) {
	in := func(ids ...string) ringward.Condition {
		return ringward.Condition{Operator: ringward.OperatorIn, Values: ids}
	}
	of := func(operator ringward.Operator, operands ...ringward.Condition) ringward.Condition {
		return ringward.Condition{Operator: operator, Operands: operands}
	}
	var many []string // more than any of the drivers takes as parameters
	for i := range 70_000 {
		many = append(many, strconv.Itoa(i))
	}
	for _, db := range databases(t) {
		db.query("CREATE TEMP TABLE d (name text, id text)")
		db.query(`INSERT INTO d VALUES ('a', '1'), ('b', '69999'), ('c', NULL), ('d', '","\'), ('z', '2')`)
		for _, c := range []struct {
			condition ringward.Condition
			names     string
		}{
			{in(), ""}, {of("any"), ""}, {of("all"), "bcd"}, {of("not", in()), "bcd"}, {of("any", in("2"), in("1")), ""},
			{in(many...), "b"}, {of("not", in(many...)), "cd"}, {in(`","\`, "\x00"), "d"},
		} {
			where, args, err := ringward.Lookup{ID: ringward.Text("id")}.SQL(c.condition, db.dialect, []any{"a"})
			want(t, err, nil)
			first, last := "$1", fmt.Sprintf("$%d", len(args)+1)
			if db.dialect == ringward.SQLite {
				first, last = "?", "?"
			}
			found := db.query("SELECT name FROM d WHERE name > "+first+" AND "+where+" AND name < "+last, append(args, "z")...)
			want(t, strings.Join(found, ""), c.names)
		}
	}
}
