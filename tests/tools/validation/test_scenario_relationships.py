"""A scenario's own relationships hold in addition to the file's, and in no other scenario."""

from __future__ import annotations

import pytest

from ringward.proto.base.v1.base_pb2 import CHECK_RESULT_ALLOWED, CHECK_RESULT_DENIED
from ringward.proto.ringward.v1.playground_pb2 import PlaygroundRequest, PlaygroundResponse
from ringward.schema.compiler import compile_schema
from ringward.tools.documents.documents import SourceDocument
from ringward.tools.transfer.files.reading import FileOptions
from ringward.tools.transfer.opening import open_source
from ringward.tools.validation.coverage import coverage_of
from ringward.tools.validation.playground import run_file
from ringward.tools.validation.reader import read_validation_file

START = """schema: |
  entity user {}
  entity doc { relation viewer @user  relation banned @user  permission view = viewer not banned }
relationships:
  - doc:a#viewer@user:ann
scenarios:
"""
FILE = f"""{START}\
  - name: own
    relationships: ["doc:a#banned@user:ann", "doc:a#viewer@user:ben", "doc:a#viewer@user:ann"]
    checks:
      - {{entity: "doc:a", subject: "user:ann", assertions: {{view: false}}}}
      - {{entity: "doc:a", subject: "user:ben", assertions: {{view: true}}}}
    entity_filters: [{{entity_type: doc, subject: "user:ben", assertions: {{view: [a]}}}}]
  - name: only the file's
    subject_filters: [{{entity: "doc:a", subject_reference: user, assertions: {{view: [ann]}}}}]
  - name: before the changes
    relationships: ["doc:a#banned@user:ann"]
    changes: [{{require: ["doc:a#banned"], delete: ["doc:a#banned"]}}]
    checks: [{{entity: "doc:a", subject: "user:ann", assertions: {{view: true}}}}]
  - name: ended
    at: 2030-01-02T00:00Z
    relationships: ["doc:a#viewer@user:ben until 2030-01-01T00:00Z"]
    checks: [{{entity: "doc:a", subject: "user:ben", assertions: {{view: false}}}}]
"""


async def results(text: str, *, explain: int = 0) -> PlaygroundResponse:
    return await run_file(PlaygroundRequest(file=text, explain=explain))


async def test_each_scenario_sees_its_own_relationships():
    response = await results(FILE)
    assert [one.passed for one in response.assertions] == [True] * 7
    assert not response.warnings


@pytest.mark.parametrize(
    ("number", "verdict"), [(1, CHECK_RESULT_DENIED), (2, CHECK_RESULT_ALLOWED), (4, CHECK_RESULT_ALLOWED)]
)
async def test_an_explanation_sees_the_relationships_of_its_scenario(number, verdict):
    assert (await results(FILE, explain=number)).explained.explanation.can == verdict


async def test_an_explanation_shows_the_path_of_a_relationship_that_has_ended():
    explained = (await results(FILE, explain=7)).explained
    assert explained.explanation.can == CHECK_RESULT_DENIED
    assert [one.tuple.subject.id for one in explained.restored] == ["ben"]


@pytest.mark.parametrize(
    ("row", "message"),
    [
        ("doc:a#owner@user:ann", "relationship doc:a#owner@user:ann"),
        ("doc:a#viewer", "doc:a#viewer"),
        ("doc:a#viewer@user:ann until 2030-01-01T00:00Z", "given twice, with different times"),
    ],
)
async def test_an_invalid_relationship_is_reported_with_its_line(row, message):
    (problem,) = (await results(f"{START}  - relationships:\n    - {row}\n")).problems
    assert (problem.line, message in problem.message) == (8, True)


async def test_an_undeclared_wildcard_causes_a_warning():
    (warning,) = (await results(f"{START}  - relationships: ['doc:a#viewer@user:*']\n")).warnings
    assert (warning.line, "doc:a#viewer@user:*" in warning.message) == (7, True)


async def test_a_ban_that_bans_nobody_is_a_problem():
    (problem,) = (await results(f"{START}  - relationships: ['doc:a#banned@user:*']\n")).problems
    assert (problem.line, "would ban nobody" in problem.message) == (7, True)


def test_they_count_for_the_coverage():
    file = read_validation_file(SourceDocument("f.yaml", FILE))
    assert coverage_of(compile_schema(file.schema), file).relationships_percent == 100


def test_an_import_leaves_them_out_with_a_warning(tmp_path):
    (tmp_path / "f.yaml").write_text(FILE)
    source = open_source(str(tmp_path / "f.yaml"), FileOptions(), lambda *_: None)
    assert [row.cells for row in source.rows(0)] == [["doc:a#viewer@user:ann"]]
    assert [warning.partition(": ")[2] for warning in source.warnings] == [
        "the relationships of its scenarios are not imported, since each holds only in its scenario"
    ]
