"""Commits one change for each line of input, and prints how long it took, delivery to Ringward included.

A line is a kind of change and a number, such as ``update 7``. The arguments are a database, a node, a tenant
and the size of a large team.

``application.py`` runs this file with the Python of each build that it compares, so it may use only what
the baseline's client offers too.
"""

from __future__ import annotations

import asyncio
import sys
from time import perf_counter

import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column, relationship

from ringward.sdk import AsyncClient, Entity, Related
from ringward.sdk.sqlalchemy import AsyncOutbox

_SCHEMA = "entity user {} entity team { relation owner @user  relation member @user }"


class _WriterBase(DeclarativeBase):
    pass


class _MemberRow(_WriterBase):
    __tablename__ = "members"
    team: Mapped[int] = mapped_column(sa.ForeignKey("teams.id"), primary_key=True)
    name: Mapped[str] = mapped_column(primary_key=True)


class _Team(_WriterBase):
    __tablename__ = "teams"
    id: Mapped[int] = mapped_column(primary_key=True)
    owner: Mapped[str]
    members: Mapped[list[_MemberRow]] = relationship()
    __ringward__ = Entity(
        "team", relations={"owner": Related("owner", type="user"), "member": Related("members.name", type="user")}
    )


def _change(kind: str, number: int) -> sa.Executable:
    """Return the statement for a kind of change; any other kind adds a member to team 0, the large one."""
    match kind:
        case "insert":
            return sa.insert(_Team).values(owner="ann")
        case "update":
            return sa.update(_Team).where(_Team.id == number).values(owner="ben")
        case "delete":
            return sa.delete(_Team).where(_Team.id == number)
    return sa.insert(_MemberRow).values(team=0, name=f"new{number}")


async def _serve(uri: str, address: str, tenant: str, members: str) -> None:
    engine = create_async_engine(uri)
    client = AsyncClient(address, tenant=tenant, timeout=120)
    outbox = AsyncOutbox(client, engine, _WriterBase)
    await client.write_schema(_SCHEMA)
    async with engine.begin() as connection:
        await connection.run_sync(_WriterBase.metadata.create_all)
        await connection.execute(sa.insert(_Team).values(id=0, owner="ann"))
        await connection.execute(sa.insert(_MemberRow), [{"team": 0, "name": f"u{n}"} for n in range(int(members))])
    await outbox.deliver()
    # Report that the set-up is done.
    print(0, flush=True)
    for kind, number in map(str.split, sys.stdin):
        began_s = perf_counter()
        async with AsyncSession(engine) as session, session.begin():
            await session.execute(_change(kind, int(number)))
        seconds = perf_counter() - began_s
        if (await outbox.status()).undelivered:
            raise RuntimeError("the commit was not delivered")
        print(seconds, flush=True)


if __name__ == "__main__":
    asyncio.run(_serve(*sys.argv[1:]))
