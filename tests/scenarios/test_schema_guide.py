"""The examples of the guide to the schema language hold."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from ringward.model.errors import InvalidSchema
from ringward.node.node import open_services
from ringward.node.settings import DatabaseEngine, DatabaseSettings, NodeSettings
from ringward.schema.faults import schema_problems
from ringward.tools.documents.documents import read_document
from ringward.tools.schemas.composition import ComposedSchema, SchemaFile
from ringward.tools.validation.clients import InProcessClient
from ringward.tools.validation.reader import read_validation_file
from ringward.tools.validation.runner import Result, assertions_of, load, run_assertion

GUIDE = (Path(__file__).parents[2] / "docs" / "reference" / "schema-language.md").read_text()
EXAMPLES = re.findall(r"```yaml\n(.*?)```", GUIDE, re.DOTALL)


@pytest.mark.parametrize("example", EXAMPLES, ids=lambda text: re.findall(r"- name: (.*)", text)[0])
async def test_every_example_is_a_file_whose_assertions_hold(example: str, tmp_path: Path) -> None:
    (tmp_path / "example.yaml").write_text(example)
    file = read_validation_file(read_document(str(tmp_path / "example.yaml")))
    async with open_services(NodeSettings(database=DatabaseSettings(engine=DatabaseEngine.MEMORY))) as services:
        server = InProcessClient(services)
        await load(server, file)
        outcomes = [await run_assertion(server, assertion) for assertion in assertions_of(file)]
    assert outcomes
    assert [outcome for outcome in outcomes if outcome.result is not Result.PASSED] == []


def test_errors_are_reported_as_shown() -> None:
    schema = "entity user {}\nentity doc {\n  relation owner @usr\n  permission view = owner\n    or viewer\n}"
    with pytest.raises(InvalidSchema) as caught:
        ComposedSchema([SchemaFile("schema.perm", schema)]).compile()
    assert f"```text\nerror: {schema_problems(caught.value)[0]}\n```" in GUIDE
    with pytest.raises(InvalidSchema) as caught:
        ComposedSchema([SchemaFile("schema.perm", schema.replace("or viewer", ""))]).compile()
    assert f"`{caught.value}`" in GUIDE
