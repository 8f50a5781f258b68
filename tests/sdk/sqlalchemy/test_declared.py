"""A declaration of a SQLAlchemy class means what its relationship loads, or is refused."""

from contextlib import closing
from enum import Enum

import pytest
import sqlalchemy as sa
from sqlalchemy.orm import DeclarativeBase, Session, aliased, foreign, mapped_column, relationship

from ringward_client import Entity, InvalidDeclaration, Related
from ringward_client.sqlalchemy import Outbox, permitted
from ringward_client.sqlalchemy.declared import declarations_of
from tests.sdk.drive import stored
from tests.sdk.drive.tables import engine_for

State = Enum("State", {"BANNED": "banned", "FINE": "fine"})


class Words(sa.TypeDecorator):
    impl, cache_ok = sa.Text, True

    def process_bind_param(self, value, _dialect):
        return value and " ".join(value)

    def process_result_value(self, value, _dialect):
        return value and value.split()


class Base(DeclarativeBase):
    pass


class Person(Base):
    __tablename__ = "people"
    id = mapped_column(sa.Integer, primary_key=True)
    kind = mapped_column(sa.Text, nullable=False)
    doc_id = mapped_column(sa.ForeignKey("docs.id"))
    doc_text = mapped_column(sa.Text)
    role = mapped_column(sa.String(9))
    state = mapped_column(sa.Enum(State))
    active = mapped_column(sa.Boolean)
    words = mapped_column(Words)
    __mapper_args__ = {"polymorphic_on": kind, "polymorphic_identity": "Person", "with_polymorphic": "*"}  # noqa: RUF012


class Doc(Base):
    __tablename__ = "docs"
    id = mapped_column(sa.Integer, primary_key=True)
    kind = mapped_column(sa.Text)
    person_id = mapped_column(sa.Integer)
    __mapper_args__ = {"polymorphic_on": kind, "polymorphic_identity": "Doc"}  # noqa: RUF012


class Share(Base):
    __tablename__ = "shares"
    doc_id = mapped_column(sa.ForeignKey("docs.id"), primary_key=True)
    person_id = mapped_column(sa.ForeignKey("people.id"), primary_key=True)
    owner = relationship("Owner", viewonly=True)


def subclass(name, parent, table=""):
    joined = {"__tablename__": table, "id": mapped_column(sa.ForeignKey(parent.id), primary_key=True)} if table else {}
    return type(name, (parent,), {"__mapper_args__": {"polymorphic_identity": name}, **joined})


def link(target, join=None, **options):
    return relationship(target, primaryjoin=join, viewonly=True, **options)


Owner, Staff = subclass("Owner", Person), subclass("Staff", Person, "staff")
Founder, Chief = subclass("Founder", Owner), subclass("Chief", Staff)
Memo, Contract = subclass("Memo", Doc), subclass("Contract", Doc, "contracts")
PEOPLE = (Person, Owner, Founder, Staff, Chief)
ALIAS, ACTIVE = aliased(Owner), aliased(Person, sa.select(Person).where(Person.active).subquery())
FOLLOWED = {
    **{f"many_{each.__name__}": link(each) for each in PEOPLE},
    **{f"shared_{each.__name__}": link(each, secondary=Share.__table__) for each in PEOPLE},
    **{f"one_{each.__name__}": link(each, foreign(Doc.person_id) == Person.id) for each in PEOPLE},
    "alias": link(ALIAS, ALIAS.doc_id == Doc.id),
    "as_text": link(Staff, foreign(Person.doc_text) == sa.cast(Doc.id, sa.Text)),
}
REFUSED = {
    "subquery": link(ACTIVE, ACTIVE.doc_id == Doc.id),
    "shared_subquery": link(Person, secondary=sa.select(Share.__table__).where(Share.doc_id > 1).subquery()),
    "unequal": link(Person, foreign(Person.doc_id) != Doc.id),
    "greater": link(Person, foreign(Doc.person_id) > Person.id),
    "shifted": link(Person, foreign(Person.doc_id) == Doc.id + 1),
    "as_number": link(Person, sa.cast(foreign(Person.doc_text), sa.Integer) == Doc.id),
    "filtered": link(Person, (Person.doc_id == Doc.id) & Person.active),
}
for name, each in (FOLLOWED | REFUSED | {"shares": link(Share)}).items():
    setattr(Doc, name, each)


@pytest.fixture
def ringward_schema():
    return "entity person {} entity other {} entity doc { relation owner @person  permission view = owner }"


@pytest.fixture
def declare(monkeypatch):
    def declare(related, model=Doc):
        monkeypatch.setattr(model, "__ringward__", Entity("doc", relations={"owner": related}), raising=False)
        Base.registry.configure()
        return declarations_of(Base.registry.mappers)["doc"].sources[0]

    monkeypatch.setattr("ringward_client.sqlalchemy.filters._declarations", declarations_of)
    return declare


@pytest.fixture
def session(application_uri):
    engine = engine_for(application_uri)
    Base.metadata.create_all(engine)
    values = {
        1: {"role": "banned", "state": State.BANNED, "active": True, "words": ["a", "b"]},
        2: {"role": "suspended", "state": State.FINE, "active": False, "words": ["a"]},
    }
    with Session(engine) as session:
        for rows in (
            [kind(id=n, person_id=n) for n, kind in enumerate((Doc, Memo, Contract, Memo, Contract), 1)],
            [kind(id=n, doc_id=n, doc_text=str(n), **values.get(n, {})) for n, kind in enumerate(PEOPLE, 1)],
            [Share(doc_id=doc, person_id=n) for n, doc in enumerate((1, 4, 3, 5, 2), 1)],
        ):
            session.add_all(rows)
            session.commit()
        yield session
    engine.dispose()


@pytest.fixture
def reconciled(session, ringward_client):
    def reconciled():
        with closing(Outbox(ringward_client, session.bind, Base)) as outbox:
            Base.metadata.create_all(session.bind)
            outbox.reconcile(repair=True)
        return stored(ringward_client)

    return reconciled


@pytest.mark.parametrize(
    ("model", "path"),
    [
        *((Doc, path) for path in FOLLOWED),
        *(
            (model, path)
            for model in (Memo, Contract)
            for path in ("one_Person", "many_Owner", "shared_Staff", "as_text")
        ),
    ],
)
def test_checks_and_filters_equal_the_relationship(declare, session, reconciled, ringward_client, model, path):
    declare(path, model)
    found = reconciled()
    loaded = {doc.id: getattr(doc, path) or [] for doc in session.scalars(sa.select(model))}
    pairs = {(doc, each.id) for doc, some in loaded.items() for each in (some if isinstance(some, list) else [some])}
    assert found == {f"doc:{doc}#owner@person:{person}" for doc, person in pairs} != set()
    for person in range(1, 6):
        query = sa.select(model.id).where(permitted(ringward_client, f"person:{person}", "view", "doc", model.id))
        assert set(session.scalars(query)) == {doc for doc, each in pairs if each == person}


def test_the_filter_of_a_subclass_tests_columns_and_lists_no_sibling(
    declare, session, reconciled, ringward_client, monkeypatch
):
    declare("one_Person", Memo)
    monkeypatch.setattr(Doc, "__ringward__", Entity("other"), raising=False)
    reconciled()
    assert "person_id" in str(permitted(ringward_client, "person:2", "view", "doc", Memo.id))
    memo = aliased(Memo)
    assert session.scalar(sa.select(memo.id).where(permitted(ringward_client, "person:2", "view", "doc", memo.id))) == 2
    for key in (Doc.id, Memo.id):
        conditions = (permitted(ringward_client, f"person:{n}", "view", "doc", key) for n in (1, 2, 3))
        assert [session.scalars(sa.select(Doc.id).where(each)).all() for each in conditions] == [[], [2], []]


def test_a_key_of_a_collection_leads_to_its_subclass(declare, reconciled):
    declare("shares.owner")
    assert reconciled() == {"doc:4#owner@person:2", "doc:3#owner@person:3"}


@pytest.mark.parametrize(
    ("model", "path", "reads"),
    [
        (Doc, "many_Person", set()),
        (Doc, Related("many_Person", where={"role": Person.kind}), {"people.kind by None"}),
        (Doc, "many_Owner", {"people.kind by None"}),
        (Doc, "many_Staff", {"staff.id by people.id"}),
        (Memo, "shared_Owner", {"people.kind by shares.person_id", "docs.kind by shares.doc_id"}),
    ],
)
def test_a_source_names_the_columns_that_it_reads(declare, model, path, reads):
    assert {f"{column} by {key}" for column, key in declare(path, model).reads} == reads


@pytest.mark.parametrize("path", REFUSED)
def test_other_joins_are_refused(declare, path):
    with pytest.raises(InvalidDeclaration, match=f"Doc.{path} must"):
        declare(path)


@pytest.mark.parametrize("is_concrete", [False, True])
def test_a_subclass_with_ids_of_its_own_does_not_share_a_type(is_concrete):
    class Other(DeclarativeBase):
        pass

    class Parent(Other):
        __tablename__ = "parents"
        id = mapped_column(sa.Integer, primary_key=True)
        __ringward__ = Entity("doc")

    class Child(Parent):
        __tablename__ = "children"
        number = mapped_column(sa.Integer, primary_key=True)
        parent_id = mapped_column(sa.ForeignKey(Parent.id))
        __mapper_args__ = {"concrete": is_concrete}  # noqa: RUF012

    if not is_concrete:
        Child.__ringward__ = Entity(attributes=["number"])
    with pytest.raises(InvalidDeclaration, match="only one of its type" if is_concrete else "key of its parent"):
        declarations_of(Other.registry.mappers)


@pytest.mark.parametrize(
    ("where", "people"),
    [
        ({"role": ["banned", "suspended"]}, [1, 2]),
        ({"role": {"banned", None}}, [1, 3, 4, 5]),
        ({"role": None, "doc_id": ("1", 3)}, [3]),
        ({"state": [State.BANNED, "FINE"]}, [1, 2]),
        ({"state": "banned"}, [1]),
        ({"active": 0}, [2]),
        ({"role": sa.literal("banned"), "id": Person.doc_id}, [1]),
        ({"active": sa.true()}, [1]),
        ({"words": ["a", "b"]}, [1]),
    ],
)
def test_where_selects_rows_with_any_of_the_values(declare, reconciled, where, people):
    declare(Related("many_Person", where=where))
    assert reconciled() == {f"doc:{n}#owner@person:{n}" for n in people}


@pytest.mark.parametrize(
    "where",
    [
        *({"role": each} for each in ([], True, State.BANNED, "far too long", [["a"]], {"a": 1}, sa.func.now(), str)),
        *({"doc_id": each} for each in ("one", 1.5)),
        {"kind": None},
        {"kind": Doc.kind},
        {"kind": sa.bindparam("kind", callable_=str)},
        {"state": "baned"},
        {"active": "false"},
    ],
)
def test_where_refuses_what_the_column_cannot_hold(declare, where):
    with pytest.raises(InvalidDeclaration, match=r"where: .*people\."):
        declare(Related("many_Person", where=where))
