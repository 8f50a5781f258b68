"""Holds the functions ``ringward.lock`` and ``ringward.write`` as migration 15 creates them.

Each statement of a volatile function takes a new snapshot. So ``write`` sees all that was committed before it got its
locks, and can be a whole transaction. Both functions run with the privileges of their caller.

The arguments of ``write``; a null skips the step that it is for:

    _locks, _shared_locks   the locks to try; an open transaction holds its locks already
    _attempt                records the transaction under this number; a further call in the transaction has none
    _times                  Unix times: it is recorded from [1] on and before [2], and reaches its commit before [3]
    _version, _step         the schema version and the last step of a rename that the tenant must have
    _authors                the setting that names the authors for the history's trigger (step 8)
    _row_authors            instead, for a transaction that only adds relationships: callers, request ids and reasons
    _are_new                whether to try first without looking for the relationships, which saves a fifth of the time

Rows come as arrays of text with one sub-array for each column. A *place* is that of a write in its group, from 0 on.
The result ``deleted`` has the place of each deleted item, unless it is negative.

    _deleted_tuples, _tuples   the key, and the place
    _patterns                  the same, but they delete a relationship with any ``subject_relation``
    _deleted_attributes        the key, and the place
    _attributes                the key, the kind and the value; their keys are among the deleted ones too
    _schedule                  the key, the start, the end, the state and the next transition; '' stands for null
    _is_timed                  whether to record a timed write (``storage/schedule.py``)

If ``refusal`` is not null, the call has changed nothing and used no transaction id.
"""

from __future__ import annotations

_LIVE = 9223372036854775807
_KEY = ("entity_type", "entity_id", "relation", "subject_type", "subject_id", "subject_relation")
_ATTRIBUTE_KEY = ("entity_type", "entity_id", "name")
_TIMES = ("starts_at", "ends_at", "state")
_NOW = "date_part('epoch', clock_timestamp())"

RELEASE_ENTRY = "written_at = NULL, caller = NULL, request_id = NULL, reason = NULL"
"""SQL: the assignments with which a row of ``tuples`` hands its entry over to the history."""


def _given(array: str, *columns: str) -> str:
    """Return SQL for the table ``given`` with the rows of an argument."""
    lists = ", ".join(f"unnest({array}[{number}:{number}]) AS {name}" for number, name in enumerate(columns, 1))
    return f"(SELECT {lists}) AS given"


def _live(table: str, key: tuple[str, ...], columns: str = "*") -> str:
    """Return SQL for the live row with the key in ``given``.

    LIMIT makes it one descent into an index. Only the index by entity has this order, and sorting is disabled.
    """
    same_key = " AND ".join(f"stored.{column} = given.{column}" for column in key)
    return f"""(
        SELECT {columns} FROM ringward.{table} AS stored
        WHERE stored.tenant = _tenant AND {same_key} AND expired >= '{_LIVE}' ORDER BY expired LIMIT 1
    )"""


def _expiry(table: str, columns: tuple[str, ...], rows: str, more: str = "") -> str:
    """Return SQL that expires rows.

    It is an upsert in which every row conflicts, since a conflict is always found through the key's index. An UPDATE
    that was planned while the table was small reads all rows of the tenant.
    """
    names = ", ".join(("id", "tenant", *columns))
    return f"""
        INSERT INTO ringward.{table} ({names}) OVERRIDING SYSTEM VALUE SELECT {names} FROM {rows}
        ON CONFLICT (tenant, id) DO UPDATE SET expired = pg_current_xact_id(){more}
    """


def _deletion(table: str, array: str, key: tuple[str, ...], others: tuple[str, ...] = (), more: str = "") -> str:
    """Return PL/pgSQL that expires the rows of an argument, and adds their places to the result."""
    return f"""
        WITH matches AS MATERIALIZED (
            SELECT live.*, place::integer FROM {_given(array, *key, "place")}, LATERAL {_live(table, key)} AS live
        ), expiry AS ({_expiry(table, (*key, *others), "matches", more)})
        SELECT deleted || array_agg(place) INTO deleted FROM matches WHERE place >= 0
    """


# More than 33 locks are more than a connection's share of the server's lock table. So such a transaction reserves room
# in half of that table, in units of 250. If there is none, it locks its tenant instead of the stripes.
LOCK = """
CREATE OR REPLACE FUNCTION ringward.lock(_keys bigint[], _shared integer, _waits boolean) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    units integer = cardinality(_keys) / 250 + 1;
    room integer;
    ignored boolean;
BEGIN
    IF cardinality(_keys) > 33 THEN
        room = current_setting('max_locks_per_transaction')::integer * current_setting('max_connections')::integer / 2;
        FOR unit IN 1 .. room / 250 LOOP
            IF pg_try_advisory_xact_lock(x'72776c6b'::int, unit) THEN units = units - 1; END IF;
            EXIT WHEN units = 0;
        END LOOP;
        IF units > 0 THEN
            _keys = _keys[1:1];
            _shared = 0;
        END IF;
    END IF;
    FOR place IN 1 .. cardinality(_keys) LOOP
        IF _waits AND place <= _shared THEN
            ignored = pg_advisory_xact_lock_shared(_keys[place]) IS NULL;
        ELSIF _waits THEN
            ignored = pg_advisory_xact_lock(_keys[place]) IS NULL;
        ELSIF place <= _shared THEN
            IF NOT pg_try_advisory_xact_lock_shared(_keys[place]) THEN RETURN false; END IF;
        ELSIF NOT pg_try_advisory_xact_lock(_keys[place]) THEN
            RETURN false;
        END IF;
    END LOOP;
    RETURN true;
END $$
"""

# A lone statement lacks the settings of a transaction. Only a warning says that no standby has confirmed a commit. The
# timeout is for a table's lock, or for another transaction that adds the same row; it must not last into the commit.
_TRY_LOCKS = """
    IF current_setting('transaction_isolation') <> 'read committed' OR pg_is_in_recovery()
        OR NOT ringward.lock(_locks, _shared_locks, false)
    THEN
        refusal = 'busy';
        RETURN;
    END IF;
    ignored = set_config('client_min_messages', 'warning', true) || set_config('lock_timeout', '250ms', true);
"""

_HAS_TIMES = "(SELECT id FROM ringward.schedule WHERE tenant = _tenant ORDER BY id DESC LIMIT 1) IS NOT NULL"

# The columns of ``horizon`` are named by position, since some databases have other names for them (step 5).
_RECORD = f"""
    SELECT CASE
            WHEN newest >= pg_snapshot_xmax(pg_current_snapshot()) THEN 'counter'
            WHEN _step <> coalesce((
                SELECT rename_step FROM ringward.schemas WHERE tenant = _tenant AND rename_step IS NOT NULL
                ORDER BY sequence DESC LIMIT 1
            ), '') THEN 'renames'
            WHEN _version <> coalesce((
                SELECT version FROM ringward.schemas WHERE tenant = _tenant ORDER BY sequence DESC LIMIT 1
            ), '') THEN 'schema'
        END, newest, pg_current_snapshot(), {_HAS_TIMES},
        (SELECT by_position FROM ringward.horizon AS horizon (only_row, snapshot, writer_started, by_position))
    INTO refusal, xid, taken, has_times, id_offset
    FROM (SELECT (SELECT id FROM ringward.transactions ORDER BY id DESC LIMIT 1) OFFSET 0) AS last (newest);
    IF has_times AND _row_authors IS NOT NULL THEN
        PERFORM FROM {_given("_tuples", *_KEY)}, LATERAL {_live("schedule", _KEY, "")} AS live LIMIT 1;
        IF FOUND THEN refusal = coalesce(refusal, 'times'); END IF;
    END IF;
    at = clock_timestamp();
    IF date_part('epoch', at) < _times[1] OR date_part('epoch', at) >= _times[2] THEN
        refusal = coalesce(refusal, 'clock');
    END IF;
    IF refusal IS NOT NULL THEN RETURN; END IF;
    INSERT INTO ringward.transactions AS recorded (tenant, created_at, attempt, only_adds)
    VALUES (_tenant, at, _attempt, _row_authors IS NOT NULL)
    RETURNING id, recorded.epoch, pg_current_snapshot() INTO xid, epoch, taken;
"""

# The index has the subject's relation before its id. So this steps through the few subject relations that occur.
_NEXT_FORM = """(
    SELECT stored.subject_relation FROM ringward.{} AS stored
    WHERE stored.tenant = _tenant AND stored.entity_type = forms.entity_type AND stored.entity_id = forms.entity_id
        AND stored.relation = forms.relation AND stored.subject_relation > forms.subject_relation
    ORDER BY stored.subject_relation LIMIT 1
)"""
_PATTERN = ", ".join(_KEY[:5])
_EXPAND_PATTERNS = f"""
    WITH RECURSIVE forms AS (
        SELECT {_PATTERN}, '' COLLATE "C" AS subject_relation, place FROM {_given("_patterns", *_KEY[:5], "place")}
        UNION ALL SELECT {_PATTERN}, least(
            {_NEXT_FORM.format("tuples")}, CASE WHEN has_times THEN {_NEXT_FORM.format("schedule")} END
        ), place FROM forms WHERE subject_relation IS NOT NULL
    )
    SELECT ARRAY[{", ".join(f"array_agg({column})" for column in (*_KEY, "place"))}],
        jsonb_object_agg(concat_ws(' ', {", ".join(_KEY)}), place::integer) FILTER (WHERE place <> '-1')
    INTO _deleted_tuples, places FROM (
        SELECT {", ".join(_KEY)}, max(place::integer)::text AS place FROM (
            SELECT * FROM forms WHERE subject_relation IS NOT NULL
            UNION ALL SELECT * FROM {_given("_deleted_tuples", *_KEY, "place")}
        ) AS named GROUP BY {", ".join(_KEY)}
    ) AS keys;
    authors = current_setting('ringward.authors');
    IF authors -> 1 IS NOT NULL THEN
        ignored = set_config('ringward.authors', jsonb_set(authors, '{{1}}', places || (authors -> 1))::text, true);
    END IF;
"""

# Ids are given out in the order of the rows.
_INSERT_TUPLES = f"""
    INSERT INTO ringward.tuples (tenant, {", ".join(_KEY)}, written_at, caller, request_id, reason)
    SELECT _tenant, {", ".join(_KEY)}, CASE WHEN _row_authors IS NOT NULL THEN at END,
        _row_authors[1][place::integer + 1], _row_authors[2][place::integer + 1], _row_authors[3][place::integer + 1]
    FROM {_given("_tuples", *_KEY, "place")}
"""
# Under shared locks, another transaction may have added a row since the snapshot, so that the snap token of this one
# would not see it. An uncaught unique violation would put the row into the server's log.
_ADD_TUPLES = f"""
    IF _are_new THEN
        BEGIN
            {_INSERT_TUPLES};
        EXCEPTION WHEN unique_violation THEN
            _are_new = false;
        END;
    END IF;
    IF NOT _are_new THEN
        {_INSERT_TUPLES}
        ON CONFLICT (tenant, {", ".join(_KEY)}, expired) DO NOTHING;
        GET DIAGNOSTICS added = ROW_COUNT;
        has_skipped = added < array_length(_tuples, 2);
    END IF;
    IF has_skipped AND _row_authors IS NOT NULL THEN
        PERFORM FROM {_given("_tuples", *_KEY)}, LATERAL {_live("tuples", _KEY, "created")} AS live
        WHERE created <> xid AND NOT pg_visible_in_snapshot(created, taken) LIMIT 1;
        IF FOUND THEN
            RAISE serialization_failure USING MESSAGE = 'another write has just added the same relationship';
        END IF;
    END IF;
"""

_ADD_ATTRIBUTES = f"""
    INSERT INTO ringward.attributes (tenant, entity_type, entity_id, name, kind, value)
    SELECT _tenant, entity_type, entity_id, name, kind::smallint, value
    FROM {_given("_attributes", *_ATTRIBUTE_KEY, "kind", "value")};
"""

# A pending relationship has no tuple, so its deletion is counted here. Writing or deleting a relationship replaces its
# times. A timed write leaves a row that is expired from the start, under a placeholder tenant, since Watch and the
# history would report it otherwise. A row that has just expired outdates the earlier tokens anyway.
_OUTDATED_TIMES = f"""(
    SELECT live.* FROM (
        SELECT * FROM {_given("_deleted_tuples", *_KEY)} UNION SELECT * FROM {_given("_tuples", *_KEY)}
    ) AS given, LATERAL {_live("schedule", _KEY)} AS live
    WHERE ({", ".join(f"live.{column}" for column in _KEY)}, concat(starts_at), concat(ends_at), state)
        NOT IN (SELECT * FROM {_given("_schedule", *_KEY, *_TIMES)})
) AS outdated"""
_CHANGE_SCHEDULE = f"""
    SELECT deleted || array_agg(place::integer) INTO deleted
    FROM {_given("_deleted_tuples", *_KEY, "place")}, LATERAL {_live("schedule", _KEY, "state")} AS live
    WHERE state = 'pending' AND place <> '-1';
    {_expiry("schedule", (*_KEY, *_TIMES), _OUTDATED_TIMES, ", due_at = NULL")};
    IF _is_timed AND NOT FOUND THEN
        INSERT INTO ringward.schedule (tenant, {", ".join(_KEY)}, state, expired)
        VALUES ('(timed) ' || _tenant, '', '', '', '', '', '', '', pg_current_xact_id());
    END IF;
    IF _schedule IS NOT NULL THEN
        INSERT INTO ringward.schedule (tenant, {", ".join((*_KEY, *_TIMES))}, due_at)
        SELECT _tenant, {", ".join(_KEY)}, nullif(starts_at, '')::bigint, nullif(ends_at, '')::bigint, state,
            due_at::bigint
        FROM {_given("_schedule", *_KEY, *_TIMES, "due_at")} WHERE {_live("schedule", _KEY, "true")} IS NULL;
    END IF;
"""

# One plan serves tables of any size. The cost of a disabled step would trigger the JIT. ``deleted`` is stored for a
# node that loses the reply. A node that listens for commits holds all of the last 32 locks in shared mode. They are
# so many in order that writers seldom take each other for a listener.
WRITE = f"""
CREATE OR REPLACE FUNCTION ringward.write(
    _tenant text, _locks bigint[], _shared_locks integer, _attempt uuid, _times float8[], _version text, _step text,
    _authors text, _row_authors text[], _are_new boolean, _deleted_tuples text[], _patterns text[], _tuples text[],
    _deleted_attributes text[], _attributes text[], _schedule text[], _is_timed boolean,
    OUT refusal text, OUT at timestamptz, OUT xid xid8, OUT epoch bigint, OUT taken pg_snapshot, OUT id_offset bigint,
    OUT has_times boolean, OUT deleted integer[], OUT has_skipped boolean, OUT has_listeners boolean
) LANGUAGE plpgsql
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_sort = off SET jit = off
SET row_security = off AS $$
DECLARE
    added integer;
    authors jsonb;
    places jsonb;
    ignored text;
BEGIN
    IF _locks IS NOT NULL THEN {_TRY_LOCKS} END IF;
    IF _attempt IS NOT NULL THEN {_RECORD} ELSE has_times = {_HAS_TIMES}; END IF;
    IF _authors IS NOT NULL THEN ignored = set_config('ringward.authors', _authors, true); END IF;
    IF _patterns IS NOT NULL THEN {_EXPAND_PATTERNS} END IF;
    IF _deleted_tuples IS NOT NULL THEN
        {_deletion("tuples", "_deleted_tuples", _KEY, more=f", {RELEASE_ENTRY}")};
    END IF;
    IF _tuples IS NOT NULL THEN {_ADD_TUPLES} END IF;
    IF _deleted_attributes IS NOT NULL THEN
        {_deletion("attributes", "_deleted_attributes", _ATTRIBUTE_KEY, ("kind", "value"))};
    END IF;
    IF _attributes IS NOT NULL THEN {_ADD_ATTRIBUTES} END IF;
    IF _row_authors IS NULL AND (has_times OR _schedule IS NOT NULL OR _is_timed) THEN
        ignored = set_config('ringward.has_times', 'on', true);
        {_CHANGE_SCHEDULE}
    END IF;
    has_listeners = true;
    IF _locks IS NOT NULL THEN
        IF deleted IS NOT NULL THEN
            UPDATE ringward.transactions SET deleted_items = deleted WHERE attempt = _attempt;
        END IF;
        IF {_NOW} >= _times[3] THEN
            RAISE lock_not_available USING MESSAGE = 'the write did not reach its commit in time';
        END IF;
        ignored = set_config('lock_timeout', '0', true);
        has_listeners = NOT pg_try_advisory_xact_lock(x'72776c73'::int, pg_backend_pid() % 32);
    END IF;
END $$
"""
