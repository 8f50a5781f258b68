"""A validation file may use the old name of a rename wherever a node accepts it."""

import textwrap

from ringward.proto.ringward.v1.playground_pb2 import PlaygroundRequest
from ringward.schema.compiler import compile_schema
from ringward.tools.documents.documents import SourceDocument
from ringward.tools.validation.coverage import coverage_of
from ringward.tools.validation.playground import run_file
from ringward.tools.validation.reader import read_validation_file
from tests.support.renamed_schemas import LIVE
from tests.support.validation_files import run, write

FILE = f"""schema: |
{textwrap.indent(LIVE, "  ")}
relationships:
  - team:x#member@user:ann
  - team:x#people@user:eve
  - doc:1#viewer@team:x#member
  - doc:1#blocked@user:eve
  - doc:2#blocked@team:x#member
attributes:
  - doc:2$public|boolean:true
scenarios:
  - name: stored
    checks:
      - {{entity: "doc:1", subject: "user:eve", assertions: {{view: false, banned: true}}}}
      - {{entity: "doc:1", subject: "user:ann", assertions: {{view: true}}}}
      - {{entity: "doc:2", subject: "user:ann", assertions: {{view: false}}}}
    entity_filters: [{{entity_type: doc, subject: "user:bob", assertions: {{view: ["2"]}}}}]
  - name: contextual
    checks:
      - entity: doc:1
        subject: user:ann
        context: {{tuples: ["doc:1#blocked@team:x#member"]}}
        assertions: {{view: false}}
      - entity: doc:3
        subject: user:ann
        context: {{attributes: ["doc:3$public|boolean:true"]}}
        assertions: {{view: true}}
  - name: changed
    changes: [{{require: ["doc:1#banned@user:eve"], delete: ["doc:1#blocked"], write: ["doc:1#blocked@user:ann"]}}]
    subject_filters: [{{entity: "doc:1", subject_reference: user, assertions: {{view: [eve]}}}}]
  - name: asked by the old name
    checks:
      - {{entity: "doc:1", subject: "user:eve", assertions: {{blocked: true}}}}
      - {{entity: "doc:1", subject: "team:x#member", assertions: {{viewer: true}}}}
"""


def test_old_names_count_in_data_contexts_changes_and_assertions(tmp_path):
    result = run(write(tmp_path, FILE))
    assert (result.exit_code, result.stderr) == (0, ""), result.output


async def test_the_playground_explains_a_ban_that_has_the_old_name():
    response = await run_file(PlaygroundRequest(file=FILE, explain=1))
    assert [each.title for each in response.assertions if not each.passed] == []
    assert (list(response.problems), list(response.warnings), response.explained.error) == ([], [], "")
    assert "banned" in {each.tuple.relation for each in response.explained.explanation.evidence}


def test_old_names_cover_the_new_ones():
    coverage = coverage_of(compile_schema(LIVE), read_validation_file(SourceDocument("file", FILE)))
    uncovered = [name for each in coverage.entities for name in each.relationships.uncovered]
    assert (uncovered, coverage.attributes_percent) == (["doc#viewer@user"], 100)
