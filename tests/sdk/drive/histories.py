"""The steps of random histories in both ORMs, and what the rows then say, by queries that use no declaration."""
# ruff: noqa: PLC0415 - Django must be configured first

from contextlib import contextmanager
from copy import copy
from types import SimpleNamespace

import sqlalchemy as sa
from sqlalchemy.orm import Session

from ringward_client.sqlalchemy import Outbox, run_migrations
from tests.sdk.drive import settings, tables

KEPT = range(1, 7)  # the documents that are never deleted

_STATEMENTS = (
    "UPDATE {documents} SET owner_id = '{user}' WHERE id = {number}",
    "INSERT INTO {viewers} (document_id, user_id) VALUES ({number}, '{user}') ON CONFLICT DO NOTHING",
    (
        "INSERT INTO {viewers} (document_id, user_id) SELECT max(id), '{user}' FROM {documents} WHERE true"
        " ON CONFLICT DO NOTHING"
    ),
    "WITH other AS (SELECT {number} AS n) DELETE FROM {viewers} WHERE document_id IN (SELECT n FROM other)",
    "INSERT INTO {shares} (document_id, team_id) VALUES ({number}, {team}) ON CONFLICT DO NOTHING",
    "UPDATE {memberships} SET team_id = {team}, role = '' WHERE user_id = '{user}'",
    (
        "INSERT INTO seats VALUES ({number}) ON CONFLICT DO NOTHING;"
        "INSERT INTO {memberships} (team_id, user_id, role, seat) VALUES ({team}, '{user}', 'admin', {number})"
    ),
    "DELETE FROM seats WHERE id <= {number}",
    "{empty} {shares}",
)
_RELATIONSHIPS = """
SELECT 'document:' || id || '#owner@user:' || owner_id FROM {documents}
UNION SELECT 'document:' || id || '#parent@folder:' || folder_id FROM {documents}
UNION SELECT 'document:' || document_id || '#viewer@user:' || user_id FROM {viewers}
UNION SELECT 'document:' || document_id || '#viewer@team:' || team_id || '#member' FROM {shares}
UNION SELECT 'team:' || team_id || '#member@user:' || user_id FROM {memberships}
UNION SELECT 'team:' || team_id || '#admin@user:' || user_id FROM {memberships} WHERE role = 'admin'
UNION SELECT 'folder:' || id || '#owner@user:' || {owner} FROM {folders}
UNION SELECT 'document:' || id || '$level=' || level FROM {documents}
"""


class Application:
    """outside: an engine of another program, whose changes are left to the worker."""

    def __init__(self, uri, names):
        self.outside = tables.engine_for(uri)
        self.is_sqlite = uri.startswith("sqlite")
        self.names = names | {"empty": "DELETE FROM" if self.is_sqlite else "TRUNCATE"}
        self.sql("CREATE TABLE seats (id integer PRIMARY KEY)")
        self.sql("ALTER TABLE {memberships} ADD seat integer REFERENCES seats ON DELETE CASCADE")

    def sql(self, statement):
        with self.outside.begin() as connection:
            result = connection.exec_driver_sql(statement.format(**self.names))
            return [*result.scalars()] if result.returns_rows else []

    def expected(self):
        return {*self.sql(_RELATIONSHIPS)} - {None}

    def step(self, chance):
        """Raise a document's level and make another change, through the ORM or in SQL; perhaps roll back."""
        values = {"number": chance.choice(KEPT), "user": str(chance.randint(1, 3)), "team": chance.randint(1, 3)}
        with self.transaction(commits=chance.random() > 0.2, **values) as (execute, writes):
            execute("UPDATE {documents} SET level = level + 1 WHERE id = {number}".format(**self.names, **values))
            if callable(change := chance.choice((*_STATEMENTS, *writes))):
                change()
            else:
                for statement in change.format(**self.names, **values).split(";"):
                    execute(statement)


class SqlalchemyApplication(Application):
    WORKER = """
from ringward_client import Client, __main__
from ringward_client.sqlalchemy import Outbox
from tests.sdk.drive.tables import Base, engine_for
outbox = Outbox(Client(**{access}), engine_for({uri!r}), Base)
sys.argv[1:] = ["__main__:outbox", "deliver"]
__main__.main()
"""

    def __init__(self, uri, client):
        self.engine = tables.engine_for(uri)
        self.outbox = Outbox(client, self.engine, tables.Base)
        self.deliver, self.verify, self.errors = self.outbox.deliver, self.outbox.verify, sa.exc.DBAPIError
        tables.Base.metadata.create_all(self.engine)
        with Session(self.engine) as session, session.begin():
            session.add_all(each for n in (1, 2, 3) for each in (tables.User(id=str(n)), tables.Team(id=n)))
            session.add_all(tables.Document(level=0) for _ in KEPT)
        super().__init__(uri, {name: name for name in ("owner", *tables.Base.metadata.tables)})

    def close(self):
        self.outbox.close()
        self.engine.dispose()
        self.outside.dispose()

    @contextmanager
    def thread(self):
        yield

    @contextmanager
    def delivering_to(self, client, _access):
        before, self.outbox.client = self.outbox.client, client
        yield
        self.outbox.client = before

    @contextmanager
    def transaction(self, *, commits, number, user, team):
        document, folder, viewers = tables.Document, tables.Folder, tables.viewers
        update = sa.update(document).where(document.id == number).values(owner_id=user)
        alias, newest = document.__table__.alias(), sa.select(sa.func.max(folder.id)).where(folder.id < 1000)
        statements = (
            update,
            sa.select(document).from_statement(update.returning(document)),
            sa.update(alias).where(alias.c.id == number).values(owner_id=None),
            sa.lambda_stmt(lambda: sa.delete(viewers).where(viewers.c.user_id == user)),
            viewers.insert().values(document_id=sa.select(sa.func.max(document.id)).scalar_subquery(), user_id=user),
            sa.insert(document).values(owner_id=user, folder_id=newest.scalar_subquery()),
            sa.insert(folder).values(owner=user),
            sa.delete(folder).where(folder.owner == user, folder.id < 1000),
            sa.insert(tables.Membership).values(team_id=team, user_id=user),
            *(() if self.is_sqlite else [sa.select(update.returning(document.id).cte())]),
        )
        with Session(self.engine) as session:
            writes = [lambda each=each: session.execute(each).close() for each in statements]
            yield lambda text: session.execute(sa.text(text)), writes
            (session.commit if commits else session.rollback)()

    def migrate(self, number):
        """Rename a declared column, change a value, and rename it back; or give a declared column another type."""
        from alembic.migration import MigrationContext
        from alembic.operations import Operations

        def alter(name, **changes):
            with operations.batch_alter_table("documents", recreate="always" if self.is_sqlite else "never") as table:
                table.alter_column(name, **changes)

        def revision():
            if number % 2:
                alter("level", type_=sa.BigInteger() if number % 4 == 1 else sa.Integer())
            else:
                alter("owner_id", new_column_name="author")
                operations.execute(f"UPDATE documents SET author = '{number % 3 + 1}' WHERE id = 1")
                alter("author", new_column_name="owner_id")

        engine = sa.create_engine(self.engine.url, connect_args={"timeout": 300} if self.is_sqlite else {})
        with engine.begin() as connection:
            connection.exec_driver_sql("BEGIN IMMEDIATE" if self.is_sqlite else "SELECT 1")
            operations = Operations(running := MigrationContext.configure(connection))
            run_migrations(SimpleNamespace(get_context=lambda: running, run_migrations=revision), tables.Base)
        engine.dispose()


class DjangoApplication(Application):
    WORKER = """
from django.core.management import call_command
from tests.sdk.drive import settings
settings.SETTINGS["RINGWARD"] = {access}
settings.configure()
settings.connect({uri!r})
call_command("ringward", "deliver")
"""

    def __init__(self, uri, _client):
        from django import db
        from django.contrib.auth.models import User
        from django.core.management import call_command

        from ringward_client import django as ringward
        from tests.sdk.drive import models

        self.models, self.connection = models, settings.connect(uri)
        self.deliver, self.verify, self.errors = ringward.deliver, ringward.verify, db.Error
        if uri.startswith("sqlite"):
            self.connection.settings_dict["OPTIONS"] |= {"timeout": 300, "transaction_mode": "IMMEDIATE"}
        call_command("migrate", run_syncdb=True, verbosity=0, skip_checks=True)
        for number in (1, 2, 3):
            User.objects.create(username=number)
            models.Team.objects.create()
        models.Document.objects.bulk_create(models.Document(level=0) for _ in KEPT)
        names = {f"{each}s": f"drive_{each}" for each in ("document", "folder", "membership")}
        links = {"viewers": "drive_document_viewers", "shares": "drive_document_teams"}
        super().__init__(uri, names | links | {"owner": "owner_id"})

    def close(self):
        self.connection.close()
        self.outside.dispose()

    @contextmanager
    def thread(self):
        from django.db import connections

        yield
        connections.close_all()

    def delivering_to(self, _client, access):
        from django.test import override_settings

        return override_settings(RINGWARD=access)

    @contextmanager
    def transaction(self, *, commits, number, user, team):
        from django.db import connection, transaction

        documents, folders = self.models.Document.objects, self.models.Folder.objects
        writes = (
            lambda: documents.filter(pk=number).update(owner=user),
            lambda: documents.get(pk=number).viewers.set([user]),
            folders.get_or_create(id=team, defaults={"owner_id": user})[0].document_set.create,
            lambda: folders.filter(id=team).delete(),
            lambda: self.models.Contract.objects.create(owner_id=user),
            lambda: self.models.Contract.objects.update(owner=user),
            lambda: self.models.Membership.objects.create(team_id=team, user_id=user),
        )
        with transaction.atomic(), connection.cursor() as cursor:
            yield cursor.execute, writes
            transaction.set_rollback(not commits)

    def migrate(self, number):
        """As in SQLAlchemy."""
        from django.core.management.sql import emit_post_migrate_signal, emit_pre_migrate_signal
        from django.db import models

        model = self.models.Document
        old = model._meta.get_field("level" if number % 2 else "owner")
        new = models.BigIntegerField(null=True) if number % 2 else copy(old)
        new.db_column = None if number % 2 else "author"
        new.set_attributes_from_name(old.name)
        new.model = model
        emit_pre_migrate_signal(0, False, "default")
        try:
            with self.connection.schema_editor() as editor:
                editor.alter_field(model, old, new)
                value = "level + 1" if number % 2 else number % 3 + 1
                editor.execute(f"UPDATE drive_document SET {new.column} = {value} WHERE id = 1")
                self.connection.check_constraints()
                editor.alter_field(model, new, old)
        finally:
            emit_post_migrate_signal(0, False, "default")
