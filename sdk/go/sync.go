package ringward

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"math"
	"time"
)

// SyncState says why checks may not see a committed transaction.
type SyncState string

const (
	SyncPending SyncState = "pending" // the timeout has passed; the changes will still arrive
	SyncRefused SyncState = "refused" // Ringward refused a row, or grants are withheld
	SyncUnknown SyncState = "unknown" // the wait failed, or its context ended

	syncVisible SyncState = "visible"
)

// Only the first query waits in the database. Later ones return at once, with pauses between them, so that waiting
// requests cannot occupy the application's whole pool while the worker or Ringward is down.
const (
	maxFirstSyncWait = 250 * time.Millisecond
	syncPollInterval = 100 * time.Millisecond
)

// CommittedNotSynced is the error of [CommitSynced] after the commit. It matches [ErrCommittedNotSynced].
type CommittedNotSynced struct {
	State   SyncState
	Receipt string // for the SQL function ringward_sync.wait

	cause error
}

func (e *CommittedNotSynced) Error() string {
	const prefix = "the transaction has committed, but "
	switch e.State {
	case SyncPending:
		return prefix + "checks do not see its changes yet; see `ringward sync status`"
	case SyncRefused:
		return prefix + "some of its changes were refused or withheld; see `ringward sync status`"
	}
	return fmt.Sprintf("%swaiting for its changes failed: %v", prefix, e.cause)
}

// Is reports whether target is [ErrCommittedNotSynced].
func (e *CommittedNotSynced) Is(target error) bool { return target == ErrCommittedNotSynced }

// Unwrap returns the error of the driver or the context, if the state is [SyncUnknown].
func (e *CommittedNotSynced) Unwrap() error { return e.cause }

// CommitSynced commits tx, a transaction of the PostgreSQL database db, and waits until "ringward sync" has delivered
// its changes. If it returns nil, checks see them. With a timeout of 0, only ctx limits the wait.
//
// Every error after the commit is a [*CommittedNotSynced]: do not repeat the transaction. Any other error comes from
// the commit itself, or means that tx was rolled back.
func CommitSynced(ctx context.Context, db *sql.DB, tx *sql.Tx, timeout time.Duration) error {
	defer tx.Rollback()
	if timeout < 0 {
		return fmt.Errorf("%w: the timeout %v is negative", ErrInvalidValue, timeout)
	}
	var receipt string
	if err := tx.QueryRowContext(ctx, "SELECT ringward_sync.receipt()").Scan(&receipt); err != nil {
		return fmt.Errorf("getting the transaction's receipt failed: %w", err)
	}
	if err := tx.Commit(); err != nil {
		return err
	}
	state, err := waitForSync(ctx, db, receipt, timeout)
	if state == syncVisible {
		return nil
	}
	return &CommittedNotSynced{State: state, Receipt: receipt, cause: err}
}

// waitForSync returns the last state of a receipt, or SyncUnknown with an error.
func waitForSync(ctx context.Context, db *sql.DB, receipt string, timeout time.Duration) (SyncState, error) {
	if timeout == 0 {
		timeout = math.MaxInt64
	}
	start := time.Now()
	wait := min(timeout, maxFirstSyncWait)
	for {
		state, err := querySyncState(ctx, db, receipt, wait)
		if err != nil {
			// Drivers differ in how they report a query that its context has cancelled.
			return SyncUnknown, cmp.Or(ctx.Err(), err)
		}
		left := timeout - time.Since(start)
		if state != SyncPending || left <= 0 {
			return state, nil
		}
		select {
		case <-ctx.Done():
			return SyncUnknown, ctx.Err()
		case <-time.After(min(left, syncPollInterval)):
		}
		wait = 0
	}
}

func querySyncState(ctx context.Context, db *sql.DB, receipt string, wait time.Duration) (SyncState, error) {
	// At a higher level, which may be the database's default, the snapshot would never show the worker's progress.
	tx, err := db.BeginTx(ctx, &sql.TxOptions{Isolation: sql.LevelReadCommitted})
	if err != nil {
		return "", err
	}
	defer tx.Rollback()
	var state SyncState
	row := tx.QueryRowContext(ctx, "SELECT ringward_sync.wait($1::text, $2::float8)", receipt, wait.Seconds())
	if err := row.Scan(&state); err != nil {
		return "", err
	}
	if state != syncVisible && state != SyncPending && state != SyncRefused {
		return "", fmt.Errorf("ringward_sync.wait returned the unknown state %q", state)
	}
	return state, tx.Commit()
}
