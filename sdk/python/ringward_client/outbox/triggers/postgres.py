"""Generates and inspects the triggers on PostgreSQL: for each watch a function, a row trigger and one for TRUNCATE.

Only the function's body names columns, so no migration is refused. If a column was renamed, dropped or given another
type, the function reads the row as JSON instead. It runs as its owner, so writers need no privilege on the outbox.
A sequence of the same name serves to restore ``lastval()``, which the id of a mark would replace. Its
comment is the id of the table for which the triggers were last renewed.
"""
# ruff: noqa: S608 - names and texts are quoted

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from ...declarations import InvalidDeclaration
from ..receipts import NOTICE
from ..tables import MARK_COLUMNS, Transaction, literal, quoted
from ..watches import ALL, WHOLE, Column, Watch, digest

CUT = " ..."
"""Ends the beginning of an id that is too long for a node. The result is invalid too, but fits the outbox's index."""

_MAX_ID_BYTES = 1024

# The trigger function, for which ``_body`` fills in the names. Installed functions are compared with this text.
#
# - TRUNCATE marks each key in the table. If it cannot be sure to see them all, it marks the whole type.
# - Any other statement compares the watched columns of the old and the new row, and marks both keys if they differ.
#   ``missing`` lists the watched columns that cannot be read. With any, the mark covers the whole entity. If the key
#   itself is missing, it covers the whole type.
# - At the end, the first call of a statement that has inserted a mark sends the notice for receipts.py.
#
# ``_id_parts`` has the parts that differ for ``ringward sync``, whose ids may have a prefix and a tenant.
_BODY = """
DECLARE
  old_row text[];  -- key, subject, watched columns
  new_row text[];
  missing text[] := '{{}}';
  scope text := {scope};
  is_gone boolean;
  began float8 := extract(epoch FROM now());
  first_id bigint;
  last_key bigint;
BEGIN{replaced}
  IF TG_OP = 'TRUNCATE' THEN
    IF TG_NARGS > 0 AND pg_partition_root(TG_RELID) IS NULL THEN  -- a partition that was detached
      RETURN NULL;
    END IF;
    is_gone := NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = TG_RELID AND attname = {present_key})\
{lacks_tenant};
    IF NOT is_gone THEN
      EXECUTE format(
        'WITH made AS (%1$s SELECT DISTINCT $1 || ({truncated}), $2, $3, 0, $4'
        ' FROM %3$s %4$s WHERE {truncated_key} IS NOT NULL RETURNING id) SELECT min(id) FROM made',
        {insert_text}, {present_key}, CASE WHEN pg_partition_root(TG_RELID) IS NULL THEN 'ONLY' END, \
TG_RELID::regclass{present_tenant}
      ) INTO first_id USING {prefix}, began, {is_own}, {whole};
    END IF;
    IF is_gone OR row_security_active(TG_RELID) OR current_setting('transaction_isolation') <> 'read committed' THEN
      {insert} VALUES ({everything}, began, false, 0, '');
    END IF;
  ELSE{virtual}
    BEGIN
      old_row := ARRAY[{old}];
      new_row := ARRAY[{new}];
    EXCEPTION WHEN undefined_column OR datatype_mismatch THEN
      SELECT array_agg(to_jsonb(OLD) ->> name ORDER BY place), array_agg(to_jsonb(NEW) ->> name ORDER BY place),
             coalesce(array_agg(name) FILTER (WHERE NOT coalesce(to_jsonb(NEW), to_jsonb(OLD)) ? name), missing)
      INTO old_row, new_row, missing FROM unnest(ARRAY[{names}]) WITH ORDINALITY AS watched (name, place);
    END;{composed}
    IF missing = '{{}}' AND old_row = new_row OR TG_OP = 'INSERT' AND NOT {has_sources} THEN
      RETURN NULL;
    ELSIF {key} = ANY (missing) THEN
      {insert} VALUES ({everything}, began, false, 0, '');
    ELSIF missing <> '{{}}' OR {is_own} AND old_row[1] IS DISTINCT FROM new_row[1] THEN
      scope := {whole};
    END IF;
    is_gone := {is_own} AND old_row[1] IS NOT NULL AND old_row[1] IS DISTINCT FROM new_row[1];
    IF is_gone AND pg_partition_root(TG_RELID) IS NOT NULL THEN  -- it may have moved to another partition
      EXECUTE format('SELECT NOT EXISTS (SELECT FROM %s WHERE {same_row})', pg_partition_root(TG_RELID), \
{present_key}{present_tenant})
      INTO is_gone USING OLD;
    END IF;
    BEGIN
      last_key := lastval();
    EXCEPTION WHEN object_not_in_prerequisite_state OR insufficient_privilege THEN
    END;
    WITH made AS (
      {insert}
      SELECT DISTINCT {prefix} || side[1], began, deleted, 0,
        scope || CASE WHEN scope LIKE '%:' THEN side[2] ELSE '' END
      FROM (VALUES (old_row, is_gone), (new_row, false)) AS sides (side, deleted)
      WHERE side[1] IS NOT NULL AND (side[2] IS NOT NULL OR scope = {whole})
      RETURNING id
    ) SELECT min(id) INTO first_id FROM made;
    PERFORM nextval({sequence}), setval({sequence}, last_key) WHERE last_key IS NOT NULL;
  END IF;
  IF {notifies} AND current_setting({setting}, true) IS DISTINCT FROM statement_timestamp()::text THEN
    PERFORM set_config({setting}, statement_timestamp()::text, true);
    RAISE INFO '{notice}% %', first_id, extract(epoch FROM now());
  END IF;
  RETURN NULL;
END
"""
# A trigger sees NULL in a virtual generated column. Its expression is looked up each time, so it may be altered.
_COMPUTE_VIRTUAL = """
    DECLARE
      virtual_names text[];
      expressions text;
      computed jsonb;
    BEGIN
      SELECT array_agg(attname), format(
        'SELECT to_jsonb(v.*) FROM (SELECT %s FROM (SELECT ($1).*, $2 AS tableoid) AS r) AS v',
        string_agg(
          format('(%s)::%s AS %I', pg_get_expr(adbin, adrelid), format_type(atttypid, atttypmod), attname), ', ')
      ) INTO virtual_names, expressions FROM pg_attribute JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum)
      WHERE attrelid = TG_RELID AND attgenerated = 'v' AND attname IN ({names});
      IF TG_OP <> 'INSERT' THEN
        EXECUTE expressions INTO computed USING OLD, TG_RELID;
        OLD := jsonb_populate_record(OLD, computed);
      END IF;
      IF TG_OP <> 'DELETE' THEN
        EXECUTE expressions INTO computed USING NEW, TG_RELID;
        NEW := jsonb_populate_record(NEW, computed);
      END IF;
    EXCEPTION WHEN data_exception THEN
      missing := virtual_names;
    END;"""
# After another table has taken the watched one's name, emptying the former deletes no entity.
_SKIP_REPLACED = """
  IF TG_OP IN ('DELETE', 'TRUNCATE') THEN
    IF to_regclass({table}) <> TG_RELID
      AND NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = to_regclass({table}) AND tgname = TG_NAME)
    THEN
      RETURN NULL;
    END IF;
  END IF;"""
_OUTBOX = """
SELECT nspname, has_schema_privilege(relnamespace, 'CREATE') AND has_table_privilege(c.oid, 'INSERT')
FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE c.oid = to_regclass(?)
"""
_TRIGGERS = """
SELECT substr(proname, 10), prosrc, obj_description(p.oid, 'pg_proc'), pg_has_role(proowner, 'USAGE'),
       tgname, tgrelid::regclass::text, coalesce(relname, ''), tgenabled IN ('O', 'A')
FROM pg_proc p LEFT JOIN pg_trigger ON tgfoid = p.oid LEFT JOIN pg_class c ON c.oid = tgrelid
WHERE pronamespace = to_regnamespace(?) AND proname ~ '^ringward_[0-9a-f]{12}$'
ORDER BY EXISTS (SELECT FROM pg_inherits WHERE inhrelid = tgrelid) DESC
"""
_ORPHANS = """
SELECT oid::regprocedure::text FROM pg_proc WHERE proname = ? AND pg_has_role(proowner, 'USAGE')
AND NOT EXISTS (SELECT FROM pg_class WHERE relname = 'ringward_outbox' AND relnamespace = pronamespace)
"""  # functions whose outbox has moved to another schema
_TABLES = """
WITH RECURSIVE tree (id, depth) AS (
  SELECT to_regclass(?)::oid, 0 UNION SELECT inhrelid, depth + 1 FROM pg_inherits JOIN tree ON inhparent = id
)
SELECT id::regclass::text, relispartition AND depth > 0, relfilenode::text, relowner::regrole::text,
       has_table_privilege(id, 'TRIGGER')
FROM tree JOIN pg_class ON oid = id WHERE depth = 0 OR relkind IN ('r', 'p') ORDER BY depth, id
"""
_COLUMNS = """
SELECT attname, attnum FROM pg_attribute JOIN pg_class c ON c.oid = attrelid
WHERE attrelid = to_regclass(?) AND relkind IN ('r', 'p') AND attnum > 0 AND NOT attisdropped
"""
_VIRTUAL = """
SELECT a.attname, pg_get_expr(adbin, adrelid), base.attname
FROM pg_attribute a JOIN pg_attrdef d ON (adrelid, adnum) = (attrelid, attnum)
JOIN pg_depend ON classid = 'pg_attrdef'::regclass AND objid = d.oid AND refobjid = adrelid
JOIN pg_attribute base ON (base.attrelid, base.attnum) = (adrelid, refobjsubid)
JOIN to_regclass(?) AS root ON root IN (adrelid, pg_partition_root(adrelid)) WHERE a.attgenerated = 'v'
"""  # each virtual column and its expression, with itself and each column that it reads
_STAMP = """
SELECT obj_description(oid, 'pg_class'), to_regclass(?)::oid::text, pg_has_role(relowner, 'USAGE')
FROM (SELECT to_regclass(?)::oid) AS sequence (oid) LEFT JOIN pg_class USING (oid)
"""  # the id of the table at the last renewal, its id now, and whether the role may change the former
_LABELS = """
WITH RECURSIVE types (name, id) AS (
  SELECT attname, atttypid FROM pg_attribute WHERE attrelid = to_regclass(?)
  UNION SELECT name, unnest(ARRAY[typbasetype, typelem]) FROM types JOIN pg_type ON oid = id
)
SELECT name, enumsortorder::text, enumlabel FROM types JOIN pg_enum ON enumtypid = id
"""  # of each column's enum, also within domains and arrays


class _Trigger(NamedTuple):
    """A trigger function and one of its triggers, if it has any.

    Attributes:
        watch: The name of the watch.
        storage: The function's comment, a digest of how the table is stored; see ``PostgresTriggers.storage``.
        name: The name of the trigger.
    """

    watch: str
    body: str
    storage: str
    is_owned: bool
    name: str
    qualified_table: str
    table: str
    is_enabled: bool


class _WatchedTable(NamedTuple):
    name: str
    is_partition: bool
    file: str
    owner: str
    may_get_triggers: bool


class PostgresTriggers:
    """The triggers of a PostgreSQL database, as they were when this object was created.

    Attributes:
        installed: The table of each watch that has triggers, by the watch's name.
    """

    def __init__(self, transaction: Transaction) -> None:
        self._execute = transaction.execute
        found = self._execute(_OUTBOX, [quoted(transaction.schema, "ringward_outbox")])
        self.has_outbox = bool(found)
        self._schema = str(found[0][0]) if found else ""
        self._may_create = bool(found and found[0][1])
        self._triggers = [*map(_Trigger._make, self._execute(_TRIGGERS, [quoted(self._schema)]) if found else ())]
        self.installed: Mapping[str, str] = {each.watch: each.table for each in self._triggers}

    def may_change(self) -> bool:
        """Return whether there is an outbox, and the role may create and replace its functions."""
        return self._may_create and all(each.is_owned for each in self._triggers)

    def lock(self) -> None:
        """Take the lock that serializes installations, until the transaction ends."""
        self._execute("SELECT pg_advisory_xact_lock(hashtext('ringward triggers'))::text")

    def exists(self, watch: Watch) -> bool:
        """Return whether the watched table or view exists."""
        return bool(self._tables(watch))

    def columns(self, watch: Watch) -> Mapping[str, int]:
        """Return the number of each column; nothing for a view."""
        return {row[0]: row[1] for row in self._execute(_COLUMNS, [quoted(*watch.key[:2])])}

    def may_have_rows(self, watch: Watch) -> bool:
        """Return False if the table is absent or certainly empty."""
        table = quoted(*watch.key[:2])
        return self.exists(watch) and bool(
            self._execute(f"SELECT 1 WHERE row_security_active({literal(table)}::text)")
            or self._execute(f"SELECT 1 FROM {table} LIMIT 1")
        )

    def records(self, watch: Watch) -> bool:
        """Return whether enabled triggers watch all columns of a watch, perhaps among others."""
        tables = self._tables(watch)
        row, truncate = self._names(watch)
        # A new partition inherits only the row trigger, so the one for TRUNCATE is required only on the root.
        needed = {(truncate, tables[0].name), *((row, each.name) for each in tables)}
        body = next((each.body for each in self._triggers if each.watch == watch.name), "")
        renewed_for, table_id, _ = self._stamp(watch)
        return (
            # A restore creates the table anew, and its triggers only after its rows.
            renewed_for in (None, table_id)
            and needed <= {(each.name, each.qualified_table) for each in self._triggers if each.is_enabled}
            and all(f"OLD.{quoted(each)}" in body for each in watch.columns)
            # A column may have become virtual since the function was made.
            and ("virtual_names text[]" in body or not self._of_columns(_VIRTUAL, watch))
        )

    def missed_statements(self, watch: Watch) -> list[str]:
        """Describe the statements that installed triggers miss until their next renewal."""
        _, truncate = self._names(watch)
        covered = {each.qualified_table for each in self._triggers if each.name == truncate and each.is_enabled}
        return [f"TRUNCATE {each.name}" for each in self._tables(watch) if each.name not in covered] if covered else []

    def removal(self, name: str) -> list[str]:
        """Return the statements that drop the triggers of a watch."""
        return [f"DROP FUNCTION {self._function(name)}() CASCADE", f"DROP SEQUENCE IF EXISTS {self._function(name)}"]

    def renewal(self, watch: Watch) -> list[str]:
        """Return the statements that install a watch; none if it is up to date.

        The function's comment is the watch's ``storage``, and a difference counts as a renewal.

        Raises:
            InvalidDeclaration: The outbox already serves a table of the same name in another schema.
        """
        tables = self._tables(watch)
        function = self._function(watch.name)
        present = [each for each in self._triggers if each.watch == watch.name]
        if not all(each.may_get_triggers for each in tables):
            return []
        statements = self._trigger_statements(watch, tables, present)
        present_names = _present_names(watch, table_id=str(self._stamp(watch)[1]), numbers=self.columns(watch))
        body = _body(watch, self._schema, present_names, has_virtual=bool(self._of_columns(_VIRTUAL, watch)))
        storage = self.storage(watch)
        if not statements and (present[0].body, present[0].storage) == (body, storage):
            return []
        settings = "SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET row_security = on"
        return [
            f"CREATE OR REPLACE FUNCTION {function}() RETURNS trigger LANGUAGE plpgsql {settings} AS $rw${body}$rw$",
            f"CREATE SEQUENCE IF NOT EXISTS {function} MINVALUE {-(2**63)} CYCLE",
            f"GRANT USAGE ON SEQUENCE {function} TO PUBLIC",
            f"COMMENT ON FUNCTION {function}() IS '{storage}'",
            f"REVOKE ALL ON FUNCTION {function}() FROM PUBLIC",
            f"GRANT EXECUTE ON FUNCTION {function}() TO {tables[0].owner}",  # who needs it to add a partition
            *statements,
            *(f"DROP FUNCTION {name} CASCADE" for (name,) in self._execute(_ORPHANS, [f"ringward_{watch.name}"])),
        ]

    def storage(self, watch: Watch) -> str:
        """Return a digest that changes when values may have changed without firing a trigger.

        That happens when a table is rewritten, a column replaced, a partition attached or detached, an enum's label
        renamed, or a virtual column altered.
        """
        numbers = self.columns(watch)
        others = [*self._of_columns(_VIRTUAL, watch), *self._of_columns(_LABELS, watch)]
        return digest([each.file for each in self._tables(watch)], [numbers[each] for each in watch.columns], *others)

    def stamping(self, watch: Watch) -> list[str]:
        """Return the statement that notes, after ``renewal``, which table was renewed; none if that is noted."""
        renewed_for, table_id, is_owned = self._stamp(watch)
        if renewed_for == table_id or is_owned is False or not all(one.may_get_triggers for one in self._tables(watch)):
            return []
        return [f"COMMENT ON SEQUENCE {self._function(watch.name)} IS '{table_id}'"]

    def _stamp(self, watch: Watch) -> Sequence[object]:
        return tuple(self._execute(_STAMP, [quoted(*watch.key[:2]), self._function(watch.name)])[0])

    def _trigger_statements(
        self, watch: Watch, tables: Sequence[_WatchedTable], present: Sequence[_Trigger]
    ) -> list[str]:
        """Return the statements that create, enable and drop triggers until the tables have the wanted ones."""
        row, truncate = self._names(watch)
        function = self._function(watch.name)
        # The statement for each trigger and table; empty if nothing needs to be done.
        wanted = {}
        for table, is_partition, *_ in tables:
            # The argument 1 tells the function that its table was attached as a partition.
            call = f"EXECUTE FUNCTION {function}({'1' * is_partition})"
            wanted[truncate, table] = f"CREATE TRIGGER {truncate} BEFORE TRUNCATE ON {table} {call}"
            wanted[row, table] = f"CREATE TRIGGER {row} AFTER INSERT OR UPDATE OR DELETE ON {table} FOR EACH ROW {call}"
            if is_partition:  # it inherits the row trigger of its parent
                wanted[row, table] = ""
        for each in (each for each in present[::-1] if each.name):  # parents first
            table = each.qualified_table
            if (each.name, table) in wanted:
                wanted[each.name, table] = "" if each.is_enabled else f"ALTER TABLE {table} ENABLE TRIGGER {each.name}"
            elif each.table == watch.key.table and (row, table) not in wanted:
                raise InvalidDeclaration(
                    f"the outbox in the schema {self._schema} already serves {table}; {each.table} in another schema"
                    " would have the same ids, and needs an outbox and a tenant of its own"
                )
            else:
                wanted[each.name, table] = f"DROP TRIGGER IF EXISTS {each.name} ON {table}"
        return [*filter(None, wanted.values())]

    def _of_columns(self, query: str, watch: Watch) -> list[tuple[str, ...]]:
        """Return those rows of a query about the table that begin with a watched column."""
        return sorted(tuple(row) for row in self._execute(query, [quoted(*watch.key[:2])]) if row[0] in watch.columns)

    def _tables(self, watch: Watch) -> list[_WatchedTable]:
        """Return the watched table, followed by its partitions or children."""
        return [*map(_WatchedTable._make, self._execute(_TABLES, [quoted(*watch.key[:2])]))]

    def _function(self, name: str) -> str:
        return quoted(self._schema, f"ringward_{name}")

    def _names(self, watch: Watch) -> tuple[str, str]:
        """Return the names of the row trigger and of the TRUNCATE trigger.

        They depend on the outbox's schema, since a table that several schemas share has triggers for each outbox.
        """
        stem = f"ringward_{digest(self._schema, watch.name)}"
        return f"{stem}_row", f"{stem}_truncate"


def _present_names(watch: Watch, *, table_id: str, numbers: Mapping[str, int]) -> Mapping[str, str]:
    """Return SQL for the name of each watched column. The triggers of ``ringward sync`` follow a renamed column."""
    if watch.key.form is None:
        return {each: literal(each) for each in watch.columns}
    return {
        name: f"coalesce((SELECT attname::text FROM pg_attribute WHERE attrelid = {table_id} AND NOT attisdropped"
        f" AND (attname = {literal(name)} OR attnum = {numbers[name]})"
        f" ORDER BY attname <> {literal(name)} LIMIT 1), {literal(name)})"
        for name in watch.columns
    }


def _body(watch: Watch, schema: str, present_names: Mapping[str, str], *, has_virtual: bool) -> str:
    names = [watch.key.name, (watch.subject or watch.key).name, *watch.columns]
    insert = f"INSERT INTO {quoted(schema, 'ringward_outbox')} ({MARK_COLUMNS})"
    old, new = (", ".join(f"to_jsonb({row}.{quoted(each)}) #>> '{{}}'" for each in names) for row in ("OLD", "NEW"))
    texts = {
        "everything": f"{watch.type}/{ALL}:",
        "insert_text": insert,
        "key": watch.key.name,
        "prefix": watch.prefix,
        "scope": f"{watch.version}:" if watch.subject else watch.version,
        "sequence": quoted(schema, f"ringward_{watch.name}"),
        "setting": f"ringward.marked_{digest(schema)}",
        "whole": WHOLE,
    }
    return _BODY.format(
        # Rows of other tables may get their tenant from the new row.
        has_sources=bool(watch.sources or (watch.key.form and watch.key.form.tenant)),
        insert=insert,
        is_own=watch.is_own,
        names=", ".join(present_names.get(each, literal(each)) for each in names),
        new=new,
        notice=NOTICE,
        old=old,
        virtual=_COMPUTE_VIRTUAL.format(names=", ".join(map(literal, watch.columns))) if has_virtual else "",
        **{name: literal(text) for name, text in texts.items()},
        **_id_parts(watch, present_names),
    )


def id_expression(column: Column, text_of: Callable[[str], str]) -> str:
    """Return SQL for the id that a column with a form gives, without its tenant; NULL for an empty value.

    Args:
        text_of: Returns SQL for the text of the column with a name.
    """
    assert column.form
    text = f"nullif({text_of(column.name)}, '')"
    if column.form.is_constant:
        return f"CASE WHEN {text} IS NOT NULL THEN {literal(column.form.prefix)} END"
    whole = f"{literal(column.form.prefix)} || {text} || {literal(column.form.suffix)}"
    return f"CASE WHEN octet_length({whole}) > {_MAX_ID_BYTES} THEN left({whole}, 200) || '{CUT}' ELSE {whole} END"


def tenant_expression(column: Column, text_of: Callable[[str], str]) -> str:
    """Return SQL for the tenant that a column names.

    A slash would end the tenant in a mark, and so select another tenant. Its escape is invalid in a tenant's id too.
    """
    return f"replace({id_expression(column, text_of)}, '/', '%2F')"


def _id_parts(watch: Watch, present_names: Mapping[str, str]) -> dict[str, str]:
    parts = {
        "composed": "",
        "lacks_tenant": "",
        "notifies": "first_id IS NOT NULL",
        "present_key": present_names.get(watch.key.name, literal(watch.key.name)),
        "present_tenant": "",
        "replaced": "",
        "same_row": "%2$I = ($1).%2$I",
        "truncated": "to_jsonb(%2$I) #>> ''{}''",
        "truncated_key": "%2$I",
    }
    if watch.key.form is None:
        return parts
    tenant = watch.key.form.tenant
    if watch.is_own:
        parts["replaced"] = _SKIP_REPLACED.format(table=literal(quoted(*watch.key[:2])))

    def key(text_of: Callable[[str], str]) -> str:
        own = id_expression(watch.key, text_of)
        return f"{tenant_expression(tenant, text_of)} || '/' || {own}" if tenant else own

    def assignments(row: str) -> list[str]:
        def text_of(name: str) -> str:
            return f"{row}[{watch.columns.index(name) + 3}]"

        subject = [f"{row}[2] := {id_expression(watch.subject, text_of)};"] if watch.subject else []
        return [f"{row}[1] := {key(text_of)};", *subject]

    lines = [*assignments("old_row"), *assignments("new_row")]
    if tenant:
        name = literal(tenant.name)
        present = present_names[tenant.name]
        lines.append(f"IF {name} = ANY (missing) THEN missing := missing || {literal(watch.key.name)}::text; END IF;")
        parts["lacks_tenant"] = (
            f" OR NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = TG_RELID AND attname = {present})"
        )
        parts["same_row"] += " AND %3$I = ($1).%3$I"
        parts["present_tenant"] = f", {present}"
    # This becomes part of a text for format(), whose arguments 2 and 5 name the columns. NUL stands for their ``%``.
    truncated = key(lambda name: f"to_jsonb(\0{2 if name == watch.key.name else 5}$I) #>> '{{}}'")
    truncated = truncated.replace("%", "%%").replace("'", "''").replace("\0", "%")
    composed = "".join(f"\n    {each}" for each in lines)
    return parts | {"composed": composed, "notifies": "false", "truncated": truncated, "truncated_key": truncated}
