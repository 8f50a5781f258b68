"""Random schemas and rows in which erased rows can matter in every known way. No data makes a check fail."""

from ringward.model.attributes import Attribute
from ringward.model.check import Context
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef

IDS = {"user": ("ann", "ben", "cyd"), "group": ("dev", "ops"), "doc": ("one", "two", "zed")}
MEMBERS = {"user": ("trusted", "friend"), "group": ("member",), "doc": ("view", "edit", "open", "viewer")}
STRANGER = SubjectRef("user", "zoe")  # in no row
SUBJECTS = (
    *(SubjectRef("user", name) for name in IDS["user"]),
    STRANGER,
    SubjectRef("group", "dev", "member"),
    SubjectRef("user", "ann", "friend"),
)
ERASABLE = (*(EntityRef("user", name) for name in IDS["user"] * 3), EntityRef("group", "dev"), EntityRef("doc", "one"))

_SCHEMA = """
entity user {{
    relation manager @user
    relation friend @user
    attribute active boolean
    attribute level integer
    permission trusted = {trusted}
}}
entity group {{ relation member @user @group#member }}
entity doc {{
    relation parent @doc
    relation author @user
    relation viewer @user @group#member @user#friend {wildcard}
    relation blocked @user @group#member
    attribute public boolean
    attribute deny string[]
    permission open = {open}
    permission edit = {edit}
    permission view = {view}
}}
rule low(level integer) {{ level < 5 }}
rule unlisted(deny string[]) {{ !(context.data.who in deny) }}
"""
_OF_USER = ("manager", "friend", "active", "low(level)", "manager.friend")
_OF_DOC = (
    *("viewer", "blocked", "author") * 4,
    *("public", "unlisted(deny)", "parent.viewer", "author.manager", "author.trusted", "@user.active", "@user.trusted"),
)
_USERS = IDS["user"]
_COMMON = [
    *(f"doc:{doc}#{name}@user:{user}" for doc in IDS["doc"] for name in ("viewer", "blocked") for user in _USERS),
    *(f"group:{group}#member@user:{user}" for group in IDS["group"] for user in _USERS),
    *(
        f"doc:{doc}#{name}@group:{group}#member"
        for doc, group in (("one", "dev"), ("two", "ops"))
        for name in ("viewer", "blocked")
    ),
    *(f"doc:{doc}#author@user:{user}" for doc, user in zip(IDS["doc"], _USERS, strict=True)),
]
_RARE = """
    doc:one#viewer@user:*  doc:two#viewer@user:*  doc:two#parent@doc:one  doc:zed#parent@doc:two
    group:ops#member@group:dev#member  doc:two#viewer@user:ann#friend
    user:ann#manager@user:ben  user:ben#manager@user:cyd  user:ann#friend@user:cyd  user:cyd#friend@user:cyd
""".split()  # noqa: SIM905 - easier to read
TUPLES = [*map(RelationTuple.parse, (*_COMMON, *_RARE))]
ATTRIBUTES = [
    *map(
        Attribute.parse,
        """
        doc:one$public|boolean:true  doc:two$public|boolean:true  doc:one$public|boolean:false
        user:ann$active|boolean:true  user:ben$active|boolean:true  user:ann$level|integer:9  user:cyd$level|integer:9
        doc:one$deny|string[]:user:ann,user:ben  doc:one$deny|string[]:user:cyd  doc:one$deny|string[]:nobody
        """.split(),  # noqa: SIM905 - easier to read
    )
]


def random_schema(random):
    """Return the text of a schema."""
    return _SCHEMA.format(
        wildcard=random.choice(["", "", "@user:*"]),
        trusted=_expression(random, _OF_USER, 1),
        open=_expression(random, _OF_DOC, 1),
        edit=_expression(random, (*_OF_DOC, "open", "open"), 2),
        view=_expression(random, (*_OF_DOC, "open", "edit", "edit", "parent.view", "parent.view"), 2),
    )


def random_context(random):
    """Return a context, with rows half of the time. Its rows need not fit the schema, but they form no cycle."""
    data = {"who": f"user:{random.choice(_USERS)}"}
    if random.random() < 0.5:
        return Context((), (), data)
    misfits = [
        RelationTuple.parse("doc:zed#blocked@user:ann#friend"),
        RelationTuple.parse("doc:zed#author@group:dev#member"),
    ]
    tuples = random.sample([*TUPLES, *misfits], random.randint(0, 2))
    return Context(tuple(tuples), tuple(random.sample(ATTRIBUTES, random.randint(0, 1))), data)


def _expression(random, leaves, depth):
    if not depth or random.random() < 0.2:
        return random.choice(leaves)
    left, right = (_expression(random, leaves, depth - 1) for _ in range(2))
    return f"({left} {random.choice(['or', 'and', 'not', 'not'])} {right})"
