import sqlalchemy as sa
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column, relationship

from ringward_client import Entity, Related


class Base(DeclarativeBase):
    pass


def link_table(name, other):
    keys = (sa.Column(f"{each}_id", sa.ForeignKey(f"{each}s.id", ondelete="CASCADE")) for each in ("document", other))
    return sa.Table(name, Base.metadata, *keys)


viewers, shares = link_table("viewers", "user"), link_table("shares", "team")


class User(Base):
    __tablename__ = "users"
    id: Mapped[str] = mapped_column(primary_key=True)


class Team(Base):
    __tablename__ = "teams"
    id: Mapped[int] = mapped_column(primary_key=True)
    memberships: Mapped[list[Membership]] = relationship(cascade="all, delete-orphan")
    __ringward__ = Entity(
        relations={"member": "memberships.user_id", "admin": Related("memberships.user_id", where={"role": "admin"})}
    )


class Membership(Base):
    __tablename__ = "memberships"
    id: Mapped[int] = mapped_column(primary_key=True)
    team_id: Mapped[int] = mapped_column(sa.ForeignKey("teams.id"))
    user_id: Mapped[str] = mapped_column(sa.ForeignKey("users.id", ondelete="CASCADE"))
    role: Mapped[str] = mapped_column(default="")


class Folder(Base):
    __tablename__ = "folders"
    id: Mapped[int] = mapped_column(primary_key=True)
    owner: Mapped[str]
    __ringward__ = Entity(relations={"owner": Related("owner", type="user")})


class Document(Base):
    __tablename__ = "documents"
    id: Mapped[int] = mapped_column(primary_key=True)
    title: Mapped[str] = mapped_column(default="")
    folder_id: Mapped[int | None] = mapped_column(sa.ForeignKey("folders.id", ondelete="CASCADE"))
    owner_id: Mapped[str | None] = mapped_column(sa.ForeignKey("users.id", ondelete="SET NULL"))
    level: Mapped[int | None]
    owner: Mapped[User | None] = relationship()
    viewers: Mapped[list[User]] = relationship(secondary=viewers)
    teams: Mapped[list[Team]] = relationship(secondary=shares)
    __ringward__ = Entity(
        relations={"parent": "folder_id", "owner": "owner", "viewer": ["viewers", Related("teams", relation="member")]},
        attributes=["level"],
    )


def engine_for(uri, create=sa.create_engine):
    """An engine; on SQLite with foreign keys."""
    is_sqlite = uri.startswith("sqlite")
    engine = create(uri, connect_args={"timeout": 300} if is_sqlite else {})
    if is_sqlite:
        pragmas = ("foreign_keys = ON", "synchronous = OFF")
        sa.event.listen(
            getattr(engine, "sync_engine", engine),
            "connect",
            lambda connection, _: [connection.cursor().execute(f"PRAGMA {each}") for each in pragmas],
        )
    return engine
