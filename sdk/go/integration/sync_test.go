package integration

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"strings"
	"testing"
	"time"

	"ringward"
	"ringward/integration/schema"
)

// withEachDriver runs a test on a pool of one connection. A worker follows the database TEST_DATABASE, and none
// follows TEST_IDLE_DATABASE. The default isolation level of both is SERIALIZABLE.
func withEachDriver(t *testing.T, variable string, test func(*testing.T, *sql.DB)) {
	uri := environment(t, variable)
	for _, driver := range []string{"pgx", "postgres"} {
		t.Run(driver, func(t *testing.T) {
			db := must(sql.Open(driver, uri))
			t.Cleanup(func() { db.Close() })
			db.SetMaxOpenConns(1)
			test(t, db)
		})
	}
}

// share begins a transaction that shares a new document with Ann.
func share(db *sql.DB, role string) (tx *sql.Tx, id string) {
	id = rand.Text()
	tx = must(db.Begin())
	must(tx.Exec("INSERT INTO shares VALUES ($1, 'ann', $2)", id, role))
	return tx, id
}

func isStored(db *sql.DB, id string) bool {
	return must(must(db.Exec("SELECT FROM shares WHERE document = $1", id)).RowsAffected()) == 1
}

func wantCommitted(t *testing.T, err error, state ringward.SyncState) *ringward.CommittedNotSynced {
	t.Helper()
	failure, ok := errors.AsType[*ringward.CommittedNotSynced](err)
	if !ok || !errors.Is(err, ringward.ErrCommittedNotSynced) || failure.State != state {
		t.Fatalf("got %v, want the state %s", err, state)
	}
	want(t, strings.HasPrefix(err.Error(), "the transaction has committed, but "), true)
	return failure
}

func TestSyncShowsAGrantAndARevocationToTheNextCheck(t *testing.T) {
	tenant := ringward.WithTenant(environment(t, "TEST_TENANT"))
	client := must(ringward.New(environment(t, "TEST_NODE"), tenant, ringward.WithTimeout(0)))
	defer client.Close()
	withEachDriver(t, "TEST_DATABASE", func(t *testing.T, db *sql.DB) {
		tx, id := share(db, "reader")
		want(t, ringward.CommitSynced(t.Context(), db, tx, 0), nil)
		want(t, must(client.Check(t.Context(), schema.User("ann"), schema.Document(id).Viewer())), true)

		tx = must(db.Begin())
		must(tx.Exec("DELETE FROM shares WHERE document = $1", id))
		want(t, ringward.CommitSynced(t.Context(), db, tx, 0), nil)
		want(t, must(client.Check(t.Context(), schema.User("ann"), schema.Document(id).Viewer())), false)
	})
}

func TestSyncRefusesARoleThatTheFileDoesNotCover(t *testing.T) {
	withEachDriver(t, "TEST_DATABASE", func(t *testing.T, db *sql.DB) {
		tx, id := share(db, "unheard of")
		wantCommitted(t, ringward.CommitSynced(t.Context(), db, tx, 0), ringward.SyncRefused)
		want(t, isStored(db, id), true)
	})
}

func TestSyncIsPendingWithoutAWorker(t *testing.T) {
	withEachDriver(t, "TEST_IDLE_DATABASE", func(t *testing.T, db *sql.DB) {
		tx, id := share(db, "reader")
		failure := wantCommitted(t, ringward.CommitSynced(t.Context(), db, tx, time.Millisecond), ringward.SyncPending)
		want(t, isStored(db, id), true)

		tx = must(db.BeginTx(t.Context(), &sql.TxOptions{Isolation: sql.LevelReadCommitted}))
		defer tx.Rollback()
		want(t, scan(t, must(tx.Query("SELECT ringward_sync.wait($1, 0)", failure.Receipt))), []string{"pending"})
	})
}

func TestSyncLeavesTheConnectionToOthersAndEndsWithItsContext(t *testing.T) {
	withEachDriver(t, "TEST_IDLE_DATABASE", func(t *testing.T, db *sql.DB) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		tx, id := share(db, "reader")
		done := make(chan error)
		go func() { done <- ringward.CommitSynced(ctx, db, tx, 0) }()
		// The first query may get the connection before the wait does, but the second cannot.
		want(t, isStored(db, id), true)
		want(t, isStored(db, id), true)
		cancel()
		want(t, errors.Is(wantCommitted(t, <-done, ringward.SyncUnknown), context.Canceled), true)
	})
}

func TestSyncStateIsUnknownIfTheWaitFails(t *testing.T) {
	withEachDriver(t, "TEST_IDLE_DATABASE", func(t *testing.T, db *sql.DB) {
		must(db.Exec("ALTER FUNCTION ringward_sync.wait RENAME TO real_wait"))
		defer db.Exec("DROP FUNCTION ringward_sync.wait; ALTER FUNCTION ringward_sync.real_wait RENAME TO wait")
		for body, reason := range map[string]string{
			"RAISE 'out of order'": "out of order",
			"RETURN 'delivered'":   `unknown state "delivered"`,
			"RETURN NULL":          "NULL",
			"PERFORM pg_terminate_backend(pg_backend_pid()), pg_sleep(60)": "failed",
		} {
			must(db.Exec("CREATE OR REPLACE FUNCTION ringward_sync.wait(text, float8) RETURNS text LANGUAGE plpgsql " +
				"AS $$ BEGIN " + body + "; END $$"))
			tx, id := share(db, "reader")
			failure := wantCommitted(t, ringward.CommitSynced(t.Context(), db, tx, 0), ringward.SyncUnknown)
			want(t, strings.Contains(failure.Error(), reason), true)
			want(t, isStored(db, id), true)
		}
	})
}

func TestSyncDoesNotReportARollbackAsCommitted(t *testing.T) {
	withEachDriver(t, "TEST_DATABASE", func(t *testing.T, db *sql.DB) {
		for _, statement := range []string{"SELECT 1 / 0", "INSERT INTO checked_at_commit VALUES (1), (1)"} {
			tx, id := share(db, "reader")
			tx.Exec(statement) // the application ignores the error, or gets none before the commit
			err := ringward.CommitSynced(t.Context(), db, tx, 0)
			want(t, err != nil && !errors.Is(err, ringward.ErrCommittedNotSynced), true)
			want(t, isStored(db, id), false)
		}
		tx, id := share(db, "reader")
		want(t, errors.Is(ringward.CommitSynced(t.Context(), db, tx, -1), ringward.ErrInvalidValue), true)
		want(t, isStored(db, id), false)
	})
}
