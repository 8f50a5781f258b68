"""Triggers record a revocation by raw SQL."""

import os

import sqlalchemy as sa
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, relationship

from ringward_client import Client, Entity, Related
from ringward_client.sqlalchemy import Outbox


class Base(DeclarativeBase):
    pass


class Shift(Base):
    __tablename__ = "shifts"
    id: Mapped[int] = mapped_column(primary_key=True)
    room_id: Mapped[int] = mapped_column(sa.ForeignKey("rooms.id"))
    person: Mapped[str]


class Room(Base):
    __tablename__ = "rooms"
    id: Mapped[int] = mapped_column(primary_key=True)
    shifts: Mapped[list[Shift]] = relationship()
    __ringward__ = Entity(relations={"guest": Related("shifts.person", type="user")})


def guests():
    return set(authz.lookup_subjects("user", "guest", "room:1").ids)


authz = Client(os.environ["GRPC"], timeout=60)
authz.write_schema("entity user {} entity room { relation guest @user }")
engine = sa.create_engine("sqlite:///app.db")
outbox = Outbox(authz, engine, Base)
Base.metadata.create_all(engine)
outbox.verify()
with Session(engine) as session, session.begin():
    session.add(Room(id=1, shifts=[Shift(person=name) for name in ("ann", "bob", "cy")]))
assert guests() == {"ann", "bob", "cy"}

with engine.begin() as connection:
    connection.execute(sa.text("DELETE FROM shifts WHERE person = 'bob'"))
outbox.deliver()
assert guests() == {"ann", "cy"}
