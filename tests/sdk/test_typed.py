"""The Python module from ``ringward schema types``, under mypy and against a node."""

import copy
import pickle
import re
import subprocess
import sys
from types import ModuleType

import pytest

from ringward.schema.codegen.python import render
from ringward.schema.compiler import compile_schema
from ringward_client import Attribute, InvalidReference
from tests.support.programs import ROOT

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
authz.check(subject_set(sales, "admin"), "owner", plan)
authz.check(None_("a"), "import", Class("b"))
authz.check(ann, "veiw", plan)  # wrong
authz.check(ann, "browse", plan)  # wrong
authz.check("usr:ann", "view", plan)  # wrong
authz.check(plan, "view", ann)  # wrong
authz.require(ann, "veiw", plan)  # wrong
authz.explain(ann, "veiw", plan)  # wrong
authz.check_many([(ann, "view", plan), (ann, "browse", Folder(1))])
authz.check_many([(ann, "view", Folder(1))])  # wrong
assert_type(authz.filter(ann, "view", [plan]), list[Document])
assert_type(authz.filter(ann, "view", [1], key=lambda number: Document(number)), list[int])
authz.filter(ann, "browse", [plan])  # wrong
authz.lookup_entities(ann, "view", "document", limit=3)
authz.lookup_entities(ann, "view", "folder")  # wrong
authz.lookup_filter(ann, "view", "document", columns=["owner", "viewer@team#member"])
authz.lookup_filter(ann, "view", "document", columns=["onwer"])  # wrong
authz.lookup_subjects("user", "view", plan)
authz.lookup_subjects("usr", "view", plan)  # wrong
authz.write(relationship(plan, "viewer", subject_set(sales, "member")), relationship(plan, "viewer", everyone("user")))
relationship(Class(1), "def", Client_(1))
relationship(plan, "viewer", subject_set(sales, "admin"))  # wrong
relationship(plan, "owner", everyone("user"))  # wrong
relationship(plan, "owner", sales)  # wrong
relationship(plan, "view", ann)  # wrong
authz.write(attribute(plan, "price", 3), attribute(plan, "tags", []))
attribute(plan, "tags", "a")  # wrong
authz.delete(match(plan, "owner"), match("document", subject=ann), match(subject=ann), match(plan, attribute="tags"))
match(plan, "onwer")  # wrong
bare.Client().check(bare.User(1), "view", bare.User(2))  # wrong

async def handler(authz: AsyncClient, permission: Document.Permission) -> None:
    assert_type(await authz.check(ann, permission, plan), bool)
    await authz.check(ann, permission, Folder(1))  # wrong
    assert_type([each async for each in authz.lookup_entities(ann, "view", "document")], list[str])
"""


@pytest.fixture
def ringward_schema():
    return SCHEMA


@pytest.fixture
def schema(monkeypatch):
    monkeypatch.setitem(sys.modules, "generated", module := ModuleType("generated"))
    exec(render(compile_schema(SCHEMA)), vars(module))
    return module


def test_mypy_refuses_exactly_the_wrong_lines(tmp_path):
    (tmp_path / "schema.py").write_text(render(compile_schema(SCHEMA)))
    (tmp_path / "bare.py").write_text(render(compile_schema("entity user {}")))
    (tmp_path / "app.py").write_text(PROGRAM)
    (tmp_path / "mypy.ini").write_text(f"[mypy]\nstrict = true\nfollow_imports = silent\nmypy_path = {ROOT}/sdk/python")
    command = [sys.executable, "-m", "mypy", "app.py", "schema.py", "bare.py"]
    output = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False).stdout
    wrong = {f"app.py:{number}" for number, line in enumerate(PROGRAM.split("\n"), 1) if line.endswith("# wrong")}
    assert set(re.findall(r"(\S+): error", output)) == wrong, output


def test_the_typed_values_reach_the_node(schema, ringward_address, ringward_tenant):
    ann, plan, sales = schema.User("ann"), schema.Document(7), schema.Team("sales")
    with schema.Client(ringward_address, tenant=ringward_tenant, timeout=60) as authz:
        authz.write(
            schema.relationship(plan, "viewer", schema.subject_set(sales, "member")),
            schema.relationship(sales, "member", ann),
            schema.attribute(plan, "price", 3),
            schema.attribute(plan, "tags", []),
        )
        assert authz.filter(ann, "view", [7, 8], key=schema.Document) == [7]
        assert list(authz.attributes(plan)) == [Attribute(plan, "price", 3.0), Attribute(plan, "tags", [])]
        assert authz.delete(schema.match(subject=ann)).deleted == 1
        with pytest.raises(InvalidReference):
            authz.write(schema.relationship(plan, "viewer", schema.User("*")))


def test_a_reference_is_its_text_also_after_a_copy(schema):
    assert [schema.AB(1), schema.Type_aB(1), schema.Type_A_b(1), schema.Type__(1)] == ["a_b:1", "aB:1", "A_b:1", "_:1"]
    ann = schema.User("a:b")
    assert copy.deepcopy(ann) == pickle.loads(pickle.dumps(ann)) == "user:a:b"
    for wrong in (None, True, 1.0, ann):
        with pytest.raises(TypeError, match="id of a user"):
            schema.User(wrong)
