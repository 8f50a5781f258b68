"""The Python module from ``ringward schema types``, under mypy and against a node."""

import copy
import pickle
import re
import subprocess
import sys
from types import ModuleType

import pytest

from ringward.schema.compiler import compile_schema
from ringward.tools.schemas.codegen.python import render
from ringward_client import Attribute, InvalidReference
from tests.support.programs import ROOT
from tests.support.renamed_schemas import LIVE

SCHEMA = """
entity user {}
entity team { relation member @user
  relation admin @user }
entity folder { relation owner @user
  permission browse = owner }
entity document {
  relation owner @user
  relation viewer @user @user:* @team#member
  attribute price double
  attribute tags string[]
  permission view = owner or viewer
}
entity class { relation def @none @client @str
  permission import = def }
entity none {} entity client {} entity str {} entity t {} entity a_b {} entity aB {} entity A_b {} entity _ {}
"""

PROGRAM = """
from typing import assert_type
import bare
from schema import *
from ringward_client import Client as Plain

authz, ann, plan, sales = Client(), User("ann"), Document(7), Team("sales")
plain: Plain = authz
assert_type(authz.using(tenant="a").check(ann, "view", plan, context={"a": 1}), bool)
authz.check(sales.subject_set("admin"), "owner", plan)
authz.check(None_("a"), "import", Class("b"))
authz.check(ann, "veiw", plan)  # wrong
authz.check(ann, "browse", plan)  # wrong
authz.check("usr:ann", "view", plan)  # wrong
authz.check(plan, "view", ann)  # wrong
authz.require(ann, "veiw", plan)  # wrong
authz.explain(ann, "veiw", plan)  # wrong
authz.check_many([(ann, "view", plan), (ann, "browse", Folder(1))])
authz.check_many([(ann, "view", Folder(1))])  # wrong
assert_type(authz.filter(ann, "view", ["a"], key=Document), list[str])
assert_type(authz.filter(ann, "view", [1], key=lambda number: Document(number)), list[int])
authz.filter(ann, "browse", [1], key=Document)  # wrong
authz.filter(ann, "browse", [1], key=lambda number: Document(number))  # wrong
authz.lookup_entities(ann, "view", Document.type, limit=3)
authz.lookup_entities(ann, "view", Folder.type)  # wrong
authz.lookup_filter(ann, "view", Document.type, columns=["owner", "viewer@team#member"])
authz.lookup_filter(ann, "veiw", Document.type)  # wrong
authz.lookup_subjects(User.type, "view", plan)
authz.lookup_subjects("usr", "view", plan)  # wrong
authz.write(plan.relationship("viewer", sales.subject_set("member")), plan.relationship("viewer", User.everyone()))
Class(1).relationship("def", Client_(1))
plan.relationship("viewer", sales.subject_set("admin"))  # wrong
plan.relationship("owner", User.everyone())  # wrong
plan.relationship("owner", sales)  # wrong
plan.relationship("view", ann)  # wrong
authz.write(plan.attribute("price", 3), plan.attribute("tags", []))
plan.attribute("tags", "a")  # wrong
authz.delete(plan.match(relation="owner"), Document.match_all(subject=ann), plan.match(attribute="tags"))
plan.match(relation="onwer")  # wrong
plan.match(subject=None)  # wrong
authz.using(tenant=None)  # wrong
bare.Client().check(bare.User(1), "view", bare.User(2))  # wrong

async def handler(authz: AsyncClient, permission: Document.Permission) -> None:
    assert_type(await authz.check(ann, permission, plan), bool)
    await authz.check(ann, permission, Folder(1))  # wrong
    assert_type([each async for each in authz.lookup_entities(ann, "view", Document.type)], list[str])
"""


@pytest.fixture
def ringward_schema():
    return SCHEMA


@pytest.fixture
def schema(monkeypatch):
    monkeypatch.setitem(sys.modules, "generated", module := ModuleType("generated"))
    exec(render(compile_schema(SCHEMA)), vars(module))
    return module


@pytest.mark.extended
def test_mypy_refuses_exactly_the_wrong_lines(tmp_path):
    (tmp_path / "schema.py").write_text(render(compile_schema(SCHEMA)))
    (tmp_path / "bare.py").write_text(render(compile_schema("entity user {}")))
    (tmp_path / "app.py").write_text(PROGRAM)
    (tmp_path / "mypy.ini").write_text(f"[mypy]\nstrict = true\nfollow_imports = silent\nmypy_path = {ROOT}/sdk/python")
    command = [sys.executable, "-m", "mypy", "app.py", "schema.py", "bare.py"]
    output = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False).stdout
    wrong = {f"app.py:{number}" for number, line in enumerate(PROGRAM.split("\n"), 1) if line.endswith("# wrong")}
    assert set(re.findall(r"(\S+): error", output)) == wrong, output


@pytest.mark.extended
def test_mypy_reports_old_names_as_deprecated(tmp_path):
    (tmp_path / "schema.py").write_text(render(compile_schema(LIVE)))
    lines = [
        "from schema import *",
        'Doc(1).relationship("blocked", User(1))',
        'Doc(1).attribute("public", True)',
        'Doc(1).relationship("viewer", Team(1).subject_set("member"))',
        'Doc(1).relationship("banned", Team(1).subject_set("people"))',
        'Client().check(User(1), "blocked", Doc(1))',
    ]
    (tmp_path / "app.py").write_text("\n".join(lines))
    (tmp_path / "mypy.ini").write_text(f"[mypy]\nstrict = true\nfollow_imports = silent\nmypy_path = {ROOT}/sdk/python")
    command = [sys.executable, "-m", "mypy", "--enable-error-code", "deprecated", "app.py", "schema.py"]
    output = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False).stdout
    expected = [(f"app.py:{number}", "deprecated") for number in (2, 3, 4)]
    assert re.findall(r"(\S+): error: .*\[(\S+)\]\n", output) == expected, output


def test_old_names_stay_usable():
    names = {}
    exec(render(compile_schema(LIVE)), names)
    assert names["Doc"](1).attribute("public", True) == Attribute("doc:1", "public", True, bool)


def test_the_typed_values_reach_the_node(schema, ringward_address, ringward_tenant):
    ann, plan, sales = schema.User("ann"), schema.Document(7), schema.Team("sales")
    with schema.Client(ringward_address, tenant=ringward_tenant, timeout=60) as authz:
        authz.write(
            plan.relationship("viewer", sales.subject_set("member")),
            sales.relationship("member", ann),
            plan.attribute("price", 3),
            plan.attribute("tags", []),
        )
        assert authz.filter(ann, "view", [7, 8], key=schema.Document) == [7]
        assert list(authz.attributes(plan)) == [Attribute(plan, "price", 3.0), Attribute(plan, "tags", [])]
        assert authz.delete(schema.Team.match_all(subject=ann)).deleted == 1
        assert not authz.lookup_subjects(schema.User.type, "view", plan)
        with pytest.raises(InvalidReference, match=r"subject .* is None"):
            plan.match(relation="viewer", subject=None)
        with pytest.raises(InvalidReference):
            authz.write(plan.relationship("viewer", schema.User("*")))


def test_a_reference_is_its_text_also_after_a_copy(schema):
    assert [schema.AB(1), schema.Type_aB(1), schema.Type_A_b(1), schema.Type__(1)] == ["a_b:1", "aB:1", "A_b:1", "_:1"]
    ann = schema.User("a:b")
    assert copy.deepcopy(ann) == pickle.loads(pickle.dumps(ann)) == "user:a:b"
    for wrong in (None, True, 1.0, ann):
        with pytest.raises(TypeError, match="id of a user"):
            schema.User(wrong)
