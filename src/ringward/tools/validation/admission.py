"""Compares the data of a validation file with its schema, before anything is loaded."""

from __future__ import annotations

from collections.abc import Iterator

from ringward.model.attributes import Attribute
from ringward.model.errors import InvalidRequest, NotFound
from ringward.model.tuples import RelationTuple
from ringward.schema.admission import admit_row, ensure_effective
from ringward.schema.compiled import CompiledSchema
from ringward.schema.compiler import compile_schema
from ringward.schema.restrictions import Restrictions
from ringward.schema.warnings import is_undeclared_wildcard, plain_id_warning, schema_warnings
from ringward.tools.documents.documents import UnusableFile
from ringward.tools.validation.file import SubjectFilterCase, ValidationFile


def admit_data(file: ValidationFile) -> CompiledSchema:
    """Return the compiled schema if a node would write every relationship and attribute of the file.

    Raises UnusableFile with a line for each that it would not, InvalidSchema for a faulty schema.
    """
    schema = file.composed.compile() if file.composed else compile_schema(file.schema)
    restrictions = Restrictions(schema)
    problems = []
    relationships = dict.fromkeys(key for key, _ in file.all_relationships)
    rows: list[RelationTuple | Attribute] = [*relationships, *file.attributes]
    for row in rows:
        try:
            admit_row(schema, row)
            ensure_effective(schema, restrictions, row)
        except (InvalidRequest, NotFound) as error:
            kind = "attribute" if isinstance(row, Attribute) else "relationship"
            problems.append(f"{file.places[row]}: {kind} {row}: {error}")
    if problems:
        raise UnusableFile(*problems)
    return schema


def file_warnings(file: ValidationFile, schema: CompiledSchema) -> Iterator[str]:
    """Yield warnings about the schema, unknown subject types, and each ``*`` that is a plain id."""
    yield from map(str, file.composed.warnings(schema)) if file.composed else schema_warnings(schema)
    cases = [case for scenario in file.scenarios for case in scenario.cases]
    subjects = (case.subject_reference if isinstance(case, SubjectFilterCase) else case.subject for case in cases)
    for kind in sorted({subject.type for subject in subjects} - schema.entities.keys()):
        yield f"an assertion has a subject of the type {kind!r}, which is not in the schema"
    contextual = (row for case in cases for row in case.context.tuples)
    for row in dict.fromkeys((*(key for key, _ in file.all_relationships), *contextual)):
        if is_undeclared_wildcard(schema, row):
            yield f"{file.places[row]}: {plain_id_warning(row)}" if row in file.places else plain_id_warning(row)
