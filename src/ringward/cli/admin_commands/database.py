"""``ringward migrate`` and ``ringward repair``: work on a PostgreSQL database without a node.

The first applies and reverts migrations. The second repairs a restored database whose server would otherwise assign
transaction ids that the stored rows already have.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial, wraps
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from ringward.cli.terminal import confirm, give_up, say
from ringward.config.loading import Configuration, InvalidConfiguration, ValueSource, load_configuration, node_settings
from ringward.config.scopes import DATABASE_CONNECTIONS
from ringward.model.errors import AuthzError, Misconfigured
from ringward.node.maintenance import migrations_of, name_of, postgres_of, repair_of
from ringward.node.settings import DatabaseSettings

if TYPE_CHECKING:
    from ringward.node.maintenance import Counter, MigrationStep, Repair

DATABASE_OPTIONS = ("config", "database_engine", "database_uri", "database_password_file")
"""The names of the parameters that ``database_flags`` adds."""


def database_flags(command: Callable[..., None]) -> Callable[..., None]:
    """Add the options that choose the database."""
    options = (
        click.option(
            "-c",
            "--config",
            type=click.Path(path_type=Path),
            metavar="FILE",
            help="Configuration file (YAML) of the nodes; without it ./config/config.yaml or .yml, if there is one.",
        ),
        click.option("--database-engine", metavar="NAME", help="postgres, if nothing else is configured."),
        click.option("--database-uri", metavar="URI", help="postgres://user:password@host:port/database."),
        click.option("--database-password-file", metavar="FILE", help="File with the password, if the URI has none."),
    )
    for option in reversed(options):
        command = option(command)
    return command


def database_options(command: Callable[..., None]) -> Callable[..., None]:
    """Add the options that choose the database, and pass the command its settings as the first argument."""

    @database_flags
    @wraps(command)
    def with_database(**parameters: object) -> None:
        given = {name: parameters.pop(name) for name in DATABASE_OPTIONS}
        command(database_of(given), **parameters)

    return with_database


def database_of(given: Mapping[str, Any], *, code: int = 1) -> DatabaseSettings:
    """Return the settings with which a node would connect to its writer, with PostgreSQL as the default engine.

    Prints their warnings. If they have problems, prints them all and exits with ``code``.

    Args:
        given: The values of ``DATABASE_OPTIONS``.
    """
    config = given["config"]
    texts = {f"database.{name}": given[f"database_{name}"] for name in ("engine", "uri", "password_file")}
    flags = {key: [text] for key, text in texts.items() if text is not None}
    load = partial(load_configuration, file=config, environment=os.environ, scope=DATABASE_CONNECTIONS)
    configuration = load(flags=flags)
    # A node defaults to SQLite, but these commands work only on PostgreSQL.
    if _names_no_engine(configuration):
        flags["database.engine"] = ["postgres"]
        configuration = load(flags=flags)
    for warning in configuration.warnings:
        say(f"warning: {warning}", style="yellow", is_error=True)
    try:
        database = node_settings(configuration).database
        postgres_of(database)
    except InvalidConfiguration as error:
        give_up(*error.problems, code=code)
    except Misconfigured as error:
        give_up(str(error), code=code)
    return database


def _names_no_engine(configuration: Configuration) -> bool:
    """Return whether no source sets the database engine; an invalid value counts as set."""
    is_default = configuration.origins["database.engine"].source is ValueSource.DEFAULT
    return is_default and not any("database.engine:" in problem for problem in configuration.problems)


# What reverting each migration loses. All are listed, so that a new one is never called harmless by default.
_LOSSES = {
    1: "All data of all tenants is deleted.",
    2: "Snap tokens lose their meaning if a repair has lowered the stored transaction ids.",
    3: "The decision log's table is deleted.",
    4: "The history of all tenants is deleted.",
    7: "After another upgrade, earlier snap tokens can count as lost.",
    14: "Nodes forget finished renames, and accept the schema versions and snap tokens that those have retired.",
    **dict.fromkeys((5, 6, 8, 9, 10, 11, 12, 13, 15, 16), ""),
}

_MIGRATE_EPILOG = """\b
Examples:
  ringward migrate up --database-uri postgres://ringward@db.example.com/ringward
  ringward migrate status -c /etc/ringward/config.yaml
  RINGWARD_DATABASE_URI=postgres://… ringward migrate down

A node migrates at its start by itself, unless database.auto_migrate is false. Any number of nodes and commands may
migrate at once: one does, the others wait for it."""


@click.group(epilog=_MIGRATE_EPILOG, short_help="Apply and revert PostgreSQL migrations.")
def migrate() -> None:
    """Bring the tables of a PostgreSQL database from version to version."""


@migrate.command(short_help="Apply migrations.")
@database_options
@click.option("--target", type=click.IntRange(0), default=0, help="The last one to apply; 0 means all.")
def up(database: DatabaseSettings, target: int) -> None:
    """Apply migrations that are not applied yet.

    If one fails, the error lists any that stay applied; run the command again to go on.

    Exit code: 0 on success, 1 on error.
    """
    migrations = migrations_of(database)
    _print_steps(_run(lambda: migrations.up(target)), "applied")


@migrate.command(short_help="Revert the newest migration, with its data.")
@database_options
@click.option("--target", type=click.IntRange(0), default=0, help="The last one to keep; 0 takes one step back.")
@click.option("--yes", is_flag=True, help="Do not ask; nothing is asked either where no terminal answers.")
def down(database: DatabaseSettings, target: int, yes: bool) -> None:
    """Revert migrations, after a warning that says which data is lost with them.

    Exit code: 0 on success, 1 on error.
    """
    migrations = migrations_of(database)
    applied = [step.number for step in _run(migrations.status) if step.applied_at]
    reverted = [number for number in applied if number > target] if target else applied[-1:]
    losses = " ".join(_LOSSES[number] for number in reverted if _LOSSES[number]) or "No data is lost."
    warning = f"Migrations of {name_of(database)} are reverted, and nodes that need them fail. {losses}"
    confirm(warning, is_confirmed=yes)
    _print_steps(_run(lambda: migrations.down(target)), "taken back")


@migrate.command(short_help="Revert all migrations, with all data.")
@database_options
@click.option("--yes", is_flag=True, help="Do not ask; nothing is asked either where no terminal answers.")
def reset(database: DatabaseSettings, yes: bool) -> None:
    """Take back all migrations, and with them all data.

    Exit code: 0 on success, 1 on error.
    """
    warning = f"All relationships, attributes, schemas, bundles and tenants are removed from {name_of(database)}."
    confirm(warning, is_confirmed=yes)
    _print_steps(_run(migrations_of(database).reset), "taken back")


@migrate.command(short_help="Show which migrations are applied, and since when.")
@database_options
def status(database: DatabaseSettings) -> None:
    """Show every migration this version knows, and since when it is applied.

    Exit code: 0 on success, 1 on error.
    """
    migrations = migrations_of(database)
    say(f"{'APPLIED AT':<25}  MIGRATION")
    for step in _run(migrations.status):
        say(f"{_time_of(step):<25}  {step.file}")


@migrate.command(short_help="Wait until all migrations are applied.")
@database_options
@click.option(
    "--timeout", type=click.FloatRange(0), default=600.0, show_default=True, metavar="SECONDS", help="How long at most."
)
def wait(database: DatabaseSettings, timeout: float) -> None:
    """Wait until somebody else has applied all migrations; apply none. Made for what starts beside a migration.

    Exit code: 0 on success, 1 on error.
    """
    migrations = migrations_of(database)
    _run(lambda: migrations.wait(timeout))
    say("all migrations are applied")


def _run[T](work: Callable[[], Awaitable[T]]) -> T:
    async def run() -> T:
        return await work()

    try:
        return asyncio.run(run())
    except AuthzError as error:
        give_up(str(error))


def _print_steps(changed: Sequence[MigrationStep], what: str) -> None:
    for step in changed:
        say(f"{what}  {step.file}")
    if not changed:
        say("nothing to do")


def _time_of(step: MigrationStep) -> str:
    return step.applied_at.astimezone().isoformat(sep=" ", timespec="seconds") if step.applied_at else "pending"


# About how many transaction ids a repair uses up in a second. It is the default batch size too, so that progress is
# printed about once a second.
_IDS_PER_S = 100_000
_S_PER_MILLION = 30  # how long lowering the stored ids takes, per million tuples

_REPAIR_EPILOG = """\b
Examples:
  ringward repair datastore --database-uri postgres://ringward@db.example.com/ringward --dry-run
  ringward repair datastore -c /etc/ringward/config.yaml

Needed after pg_restore or psql loaded a dump into another server, and after a switch to a server that was filled by
logical replication, as blue/green upgrades do: nodes refuse to serve and name this command. Not needed after
pg_basebackup, pg_upgrade or a snapshot of the disk, which keep the counter."""


@click.group(epilog=_REPAIR_EPILOG, short_help="Repair a database restored from a dump.")
def repair() -> None:
    """Mend a PostgreSQL database that was restored from a dump or filled by logical replication."""


@repair.command(epilog=_REPAIR_EPILOG, short_help="Make stored transaction ids valid on this server.")
@database_options
@click.option(
    "--batch-size", type=click.IntRange(1), default=_IDS_PER_S, help="Transactions per statement. [default: 100000]"
)
# These two are switches that also take a value, as in --verbose=false.
@click.option("--dry-run", type=bool, is_flag=False, flag_value=True, default=False, help="Only tell what is missing.")
@click.option("--verbose", type=bool, is_flag=False, flag_value=True, default=True, help="Tell of the progress.")
@click.option("--retries", type=click.IntRange(0), default=3, help="How often to connect again. [default: 3]")
def datastore(database: DatabaseSettings, **given: int) -> None:
    """Bring the server's counter of transactions and its sequences beyond what is stored. No node may write.

    Up to ten million missing ids are used up, and the data stays as it is. If more are missing, the stored ids are
    lowered, which takes a user that owns the tables. Relationships and recent snap tokens are kept either way.

    It also adds the triggers for TRUNCATE and the history to tables that lack them, such as new partitions. Nodes
    may write meanwhile.

    Exit code: 0 on success, 1 on error.
    """
    work = repair_of(database, batch_size=given["batch_size"], retries=given["retries"])
    try:
        asyncio.run(_repair(work, is_dry=bool(given["dry_run"]), is_verbose=bool(given["verbose"])))
    except AuthzError as error:
        give_up(str(error))


async def _repair(work: Repair, *, is_dry: bool, is_verbose: bool) -> None:
    counter = await work.examine()
    say(f"newest transaction stored {counter.newest_id}, next one of the server {counter.next_id}")
    # Add the triggers first. Without them, a node would conclude that the tables that a repair rewrites were truncated.
    if lacking := await work.lacking_triggers():
        await _repair_triggers(work, lacking, is_dry=is_dry)
    if counter.is_behind:
        await _repair_counter(work, counter, is_dry=is_dry, is_verbose=is_verbose)
    if tables := await work.fix_sequences(is_dry=is_dry):
        say(f"{'sequences are behind' if is_dry else 'repaired the sequences'}: {', '.join(tables)}")
    has_restored_past = not is_dry and await work.restore_past()
    if has_restored_past:
        say("repaired the earliest moment for --as-of")
    # Rows that were restored into the existing tables need a new timeline, so that nodes recognize snap tokens from
    # after the dump as lost.
    if not is_dry:
        has_timeline = await work.begin_timeline()
        if not has_timeline:
            advice = "run the repair as their owner, or restart PostgreSQL, so that newer snap tokens count as lost"
            say(f"if the rows were restored into the existing tables, {advice}", style="yellow")
    if not (counter.is_behind or tables or lacking or has_restored_past):
        say("nothing to repair")
    elif is_dry:
        say("dry run: nothing was changed")
    await _print_next_steps(work)


async def _print_next_steps(work: Repair) -> None:
    if missing := await work.missing_migration():
        say(missing, style="yellow")
    if subscription := await work.filling_subscription():
        say(
            f"the subscription {subscription} still brings rows: run the repair again when it has ended", style="yellow"
        )


async def _repair_triggers(work: Repair, lacking: Mapping[str, Sequence[str]], *, is_dry: bool) -> None:
    for purpose, tables in lacking.items():
        say(f"tables without the trigger for {purpose}: {len(tables)}")
    if is_dry:
        return
    if left := await work.add_triggers():
        say(f"to add the trigger to {', '.join(left)}, run the repair as their owner", style="yellow")
    else:
        say("added the trigger")


async def _repair_counter(work: Repair, counter: Counter, *, is_dry: bool, is_verbose: bool) -> None:
    say(_describe_repair(counter))
    if counter.is_lowering:
        say(f"at once, with the server stopped: pg_resetwal --epoch={counter.epoch_beyond} --pgdata=…", style="yellow")
    if not is_dry:
        counter = await work.run(_RepairProgress(is_verbose))
        say(f"repaired: the next transaction is {counter.next_id}")


def _describe_repair(counter: Counter) -> str:
    found = f"{counter.missing} transaction ids are missing"
    about_s = counter.to_use_up // _IDS_PER_S + 1
    if not counter.is_lowering:
        return f"{found}, about {about_s} s"
    return f"{found}, so the stored ids are lowered: about {about_s} s, and {_S_PER_MILLION} s for each million tuples"


class _RepairProgress:
    """Prints how many ids are still to be used up, about once a second, and what the repair waits for."""

    def __init__(self, is_verbose: bool) -> None:
        self._is_verbose = is_verbose
        self._printed_at: int | None = None
        self._has_printed_wait = False

    def __call__(self, counter: Counter) -> None:
        if self._printed_at is None:
            self._printed_at = counter.next_id
        if not self._is_verbose:
            return
        if counter.next_id - self._printed_at >= _IDS_PER_S:
            self._printed_at = counter.next_id
            say(f"{counter.to_use_up} missing")
        if not counter.to_use_up and counter.is_overlapped and not self._has_printed_wait:
            self._has_printed_wait = True
            say("waiting for transactions that were begun before the repair")
