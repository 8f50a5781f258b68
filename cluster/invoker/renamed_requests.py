"""Translates a request to the names that its schema version declares, for a tenant that has renamed something.

While ``blocked`` is being renamed to ``banned``, a request may have either name in its question, its subject and its
context. The engine, the index and the cache see only the version's own name. A name that was dropped is refused, since
the engine would ignore a contextual ban that has it.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from itertools import chain

from ringward.cluster.invoker.state.snapshot_resolver import ResolvedRequest
from ringward.engine.grants.values import GrantsRequest
from ringward.model.check import NO_CONTEXT, CheckRequest, Context, Question
from ringward.model.expand import ExpandRequest
from ringward.model.lookup import EntitiesRequest, FilterRequest, SubjectsRequest
from ringward.model.renames.names import DataName, NameTranslation, NameUse
from ringward.schema.compiled import CompiledSchema
from ringward.storage.renames.twins import names_in

Request = CheckRequest | EntitiesRequest | SubjectsRequest | ExpandRequest


def in_own_names[R: Request](request: R, at: ResolvedRequest) -> R:
    """Return a request with the names of its version.

    Raises NotFound, naming the rename, for a name that was dropped.
    """
    if not at.renames.steps:
        return request
    at.renames.ensure_not_dropped(_undeclared_names(request, at.plan.schema))
    translation = at.translation()
    if not translation:
        return request
    changes = _translated_fields(request, translation)
    if request.context is not NO_CONTEXT:
        changes["context"] = _translated_context(request.context, translation)
    return replace(request, **changes)  # type: ignore[arg-type]  # the fields depend on the type


def _translated_fields(request: Request, names: NameTranslation) -> dict[str, object]:
    if isinstance(request, CheckRequest):
        return {"questions": tuple(_translated_question(question, names) for question in request.questions)}
    if isinstance(request, EntitiesRequest):
        permission = names.name(request.entity_type, request.permission)
        return {"permission": permission, "subject": names.subject(request.subject)}
    permission = names.name(request.entity.type, request.permission)
    if isinstance(request, SubjectsRequest):
        subject_relation = names.name(request.subject_type, request.subject_relation)
        return {"permission": permission, "subject_relation": subject_relation}
    if isinstance(request, GrantsRequest) and request.subject:
        return {"permission": permission, "subject": names.subject(request.subject)}
    return {"permission": permission}


def _translated_question(question: Question, names: NameTranslation) -> Question:
    entity = question.entity
    arguments = tuple(names.name(entity.type, argument) for argument in question.arguments)
    return Question(entity, names.name(entity.type, question.permission), names.subject(question.subject), arguments)


def _translated_context(context: Context, names: NameTranslation) -> Context:
    tuples = tuple(map(names.relation_tuple, context.tuples))
    return Context(tuples, tuple(map(names.attribute, context.attributes)), context.data)


def _undeclared_names(request: Request, schema: CompiledSchema) -> Iterator[DataName]:
    in_context = chain(*map(names_in, request.context.tuples), *map(names_in, request.context.attributes))
    yield from (name for name in in_context if not schema.has_name(name))
    for entity_type, member in _members_in(request):
        # It may be a relation, a permission or an attribute.
        names = [DataName(use, entity_type, member) for use in (NameUse.USERSET, NameUse.ATTRIBUTE)]
        if not any(map(schema.has_name, names)):
            yield from names


def _members_in(request: Request) -> Iterator[tuple[str, str]]:
    """Yield the type and the name of each member that a request names outside its context."""
    if isinstance(request, CheckRequest):
        for question in request.questions:
            yield from ((question.entity.type, name) for name in (question.permission, *question.arguments))
            yield question.subject.type, question.subject.relation
    elif isinstance(request, EntitiesRequest):
        yield request.entity_type, request.permission
        yield request.subject.type, request.subject.relation
        if isinstance(request, FilterRequest):
            yield from ((request.entity_type, column.partition("@")[0]) for column in request.columns)
    else:
        yield request.entity.type, request.permission
        if isinstance(request, SubjectsRequest):
            yield request.subject_type, request.subject_relation
        elif isinstance(request, GrantsRequest) and request.subject:
            yield request.subject.type, request.subject.relation
