"""All data that violates the schema is reported."""

from __future__ import annotations

import pytest

from ringward.model.attributes import Attribute
from ringward.model.errors import InvalidSchema
from ringward.model.periods import Relationship
from ringward.model.tuples import RelationTuple
from ringward.tools.documents.documents import UnusableFile
from ringward.tools.validation.admission import admit_data
from ringward.tools.validation.file import ValidationFile

SCHEMA = "entity user {}\nentity doc {\n relation owner @user\n attribute size integer\n}"


def file_of(*relationships: str, attributes: tuple[str, ...] = (), schema: str = SCHEMA) -> ValidationFile:
    tuples = tuple(RelationTuple.parse(text) for text in relationships)
    values = tuple(Attribute.parse(text) for text in attributes)
    items: list[RelationTuple | Attribute] = [*tuples, *values]
    places = {item: f"f.yaml:{line}" for line, item in enumerate(items, 1)}
    return ValidationFile(schema, tuple(map(Relationship, tuples)), values, (), places)


def test_data_that_fits_passes() -> None:
    admit_data(file_of("doc:1#owner@user:1", attributes=("doc:1$size|integer:1",)))


def test_all_invalid_data_is_reported_with_line_and_reason() -> None:
    relationships = ("doc:1#owner@user:1", "doc:2#owner@doc:1", "doc:3#ownr@user:1", "docs:4#owner@user:1")
    with pytest.raises(UnusableFile) as caught:
        admit_data(file_of(*relationships, attributes=("doc:5$size|string:x", "doc:6$site|integer:1")))

    assert [": ".join(problem.split(": ")[:2]) for problem in map(str, caught.value.problems)] == [
        "f.yaml:2: relationship doc:2#owner@doc:1",
        "f.yaml:3: relationship doc:3#ownr@user:1",
        "f.yaml:4: relationship docs:4#owner@user:1",
        "f.yaml:5: attribute doc:5$size|string:x",
        "f.yaml:6: attribute doc:6$site|integer:1",
    ]
    assert caught.value.problems[0].endswith("relation doc#owner takes @user, not @doc")


def test_a_faulty_schema_raises_invalid_schema() -> None:
    with pytest.raises(InvalidSchema):
        admit_data(file_of(schema="entity doc { relation owner @user }"))
