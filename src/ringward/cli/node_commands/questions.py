"""``ringward check``, ``lookup`` and ``filter``: ask a node who may do what."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from itertools import chain, islice
from typing import Any

import click
import grpc
from google.protobuf.json_format import MessageToDict

from ringward.cli.arguments import TextForm, parse_texts
from ringward.cli.mistyped_bans import literal_values_option, refuse_mistyped_bans
from ringward.cli.node_commands.as_of import as_of_option, state_fields
from ringward.cli.node_commands.command import ClientCommand
from ringward.cli.node_commands.output import list_output_option, output_option, print_each, print_list
from ringward.cli.node_commands.warnings import warn_of_wildcards
from ringward.cli.terminal import warn
from ringward.convert import checked_context_to_proto
from ringward.model.attributes import Attribute
from ringward.model.check import Context
from ringward.model.errors import InvalidRequest
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.proto.ringward.v1.lookup_pb2 import Condition
from ringward.text.limits import parse_json
from ringward.tools.client.asker import Asker
from ringward.tools.client.connection import CallFailed, NodeClient
from ringward.tools.client.data_text import DataPattern, Stored, parse_stored

DENIED = 1

_CHECK_EPILOG = """\b
Examples:
  ringward check document:plan#view@user:ann
  ringward check user:ann view document:plan
  ringward check document:plan#view@user:ann --with group:staff#member@user:ann --data '{"hour": 9}'
  ringward check document:plan#view@user:ann --as-of 2026-12-01T09:00Z
  ringward check - < questions.txt

Exit code: 0 all are allowed, 1 one is denied, 2 one was not answered."""

_LOOKUP_EPILOG = """\b
Examples:
  ringward lookup document#view@user:ann       which documents may Ann view
  ringward lookup document:plan#view@user      which users may view the plan
  ringward lookup user:ann document:plan       what may Ann do to the plan"""

_FILTER_EPILOG = """\b
Examples:
  ringward filter document#view@user:ann --column folder --column owner
  ringward filter user:ann view document --column viewer@user --output json"""


def json_object(text: str) -> dict[str, Any]:
    """Parse context data.

    Raises:
        InvalidRequest: The text is not a JSON object that a request can carry.
    """
    try:
        value = parse_json(text)
    except ValueError as error:
        raise InvalidRequest(f"expected a JSON object, got {text[:200]!r}: {error}") from error
    if not isinstance(value, dict):
        raise InvalidRequest(f"expected a JSON object, got {text!r}")
    checked_context_to_proto(Context(data=value))
    return value


def context_options[F: Callable[..., Any]](command: F) -> F:
    """Add the options for the context of a question, such as --with and --data; ``context_of`` takes their values."""
    data = click.option(
        "--data", type=TextForm(json_object, "json"), default="{}", metavar="JSON", help="Context data for rules."
    )
    added = click.option(
        "--with",
        "added",
        multiple=True,
        type=TextForm(parse_stored, "text"),
        metavar="TEXT",
        help="A relationship or attribute that counts for this question alone. May be given often.",
    )
    return added(literal_values_option(data(command)))


def context_of(node: NodeClient, given: Mapping[str, Any]) -> Context:
    """Return the context for the values of ``context_options``, under the version of --schema-version."""
    added: Sequence[Stored] = given["added"]
    if not given["literal_values"]:
        refuse_mistyped_bans(node, added, version=given.get("schema_version", ""))
    return Context(
        tuples=tuple(item for item in added if isinstance(item, RelationTuple)),
        attributes=tuple(item for item in added if isinstance(item, Attribute)),
        data=given["data"],
    )


def question_options[F: Callable[..., Any]](command: F) -> F:
    """Add the options that checks and lookups share."""
    version = click.option("--schema-version", default="", metavar="VERSION", help="Else the latest.")
    explanation = "Answer at the state of this snap token, without later revocations."
    at = click.option("--at", "snap_token", default="", metavar="TOKEN", help=explanation)
    return context_options(version(at(command)))


@click.command(cls=ClientCommand, epilog=_CHECK_EPILOG, short_help="Ask whether a subject may do something.")
@click.argument("texts", nargs=-1, required=True, metavar="QUESTION...")
@question_options
@as_of_option
@output_option
def check(node: NodeClient, texts: Sequence[str], output: str, **given: Any) -> None:
    """Ask whether a subject has a permission on an entity.

    A QUESTION is ENTITY#PERMISSION@SUBJECT, or a single one as three words, SUBJECT PERMISSION ENTITY; `-` reads one
    from each line of standard input.
    """
    asker = _asker_of(node, given)
    results: list[bool] = []
    subject_types: set[tuple[str, str]] = set()

    def answers() -> Iterator[tuple[RelationTuple, str]]:
        for forms in _questions(texts):
            question, is_allowed = ask_first_known(forms, asker.answer)
            results.append(is_allowed)
            # The node denies a subject of an unknown type without an error, so only a denial can hide a typo.
            kind = (question.subject_type, question.subject_relation)
            if not is_allowed and kind not in subject_types:
                subject_types.add(kind)
                try:
                    asker.ensure_subject_type(question)
                except CallFailed as error:
                    warn(str(error))
            yield question, "allowed" if is_allowed else "denied"

    print_each(
        answers(),
        text=lambda answer: f"{answer[0]}  {answer[1]}",
        value=lambda answer: {"question": str(answer[0]), "result": answer[1], **state_fields(node)},
        output=output,
    )
    if not all(results):
        raise click.exceptions.Exit(DENIED)


@click.command(cls=ClientCommand, epilog=_LOOKUP_EPILOG, short_help="List entities, subjects or permissions.")
@click.argument("texts", nargs=-1, required=True, metavar="QUESTION")
@question_options
@as_of_option
@list_output_option
def lookup(node: NodeClient, texts: Sequence[str], output: str, **given: Any) -> None:
    """List on which entities a subject has a permission, which subjects have it, or which permissions a subject has.

    QUESTION is ENTITY#PERMISSION@SUBJECT with an id left out, or the same as words: SUBJECT PERMISSION TYPE, TYPE
    PERMISSION ENTITY, or SUBJECT ENTITY.

    If all but some subjects are allowed, the list is `user:*`, then `except user:ID`.

    Exit code: 0 on success, also if nothing is found; 2 on error, such as a type that the schema lacks.
    """
    try:
        found = _run_lookup(_asker_of(node, given), texts)
    except InvalidRequest as error:
        raise click.UsageError(str(error)) from error
    if not print_list(found, text=str, value=str, output=output, state=partial(state_fields, node)):
        warn_of_wildcards(*texts)


@click.command(
    "filter", cls=ClientCommand, epilog=_FILTER_EPILOG, short_help="Print a permission as a condition on rows."
)
@click.argument("texts", nargs=-1, required=True, metavar="QUESTION")
@click.option(
    "--column",
    "columns",
    multiple=True,
    metavar="NAME",
    help="A relation or attribute that the rows have. May be given often.",
)
@question_options
@output_option
def list_filter(node: NodeClient, texts: Sequence[str], columns: Sequence[str], output: str, **given: Any) -> None:
    """Print the condition that selects the rows on which a subject has a permission.

    QUESTION is TYPE#PERMISSION@SUBJECT, or the same as words: SUBJECT PERMISSION TYPE.

    Exit code: 0 on success, 2 on error.
    """
    try:
        forms = [each for each in parse_question(texts, DataPattern.parse) if each.relation and each.subject_id]
    except InvalidRequest as error:
        raise click.UsageError(str(error)) from error
    forms = [each for each in forms if not each.entity_id]
    if len(texts) not in (1, 3) or not forms:
        raise click.UsageError(f"expected a question such as document#view@user:ann, got {' '.join(texts)!r}")
    response = ask_first_known(forms, partial(_asker_of(node, given).filter, columns=columns))
    is_replaced = node.deviations.is_token_replaced
    if given["snap_token"] not in ("", response.snap_token) and not is_replaced:
        warn("a filter always shows the newest state; --at only makes sure that it is not older than the token")
    value = MessageToDict(response, always_print_fields_with_no_presence=True) | state_fields(node)
    print_each([value], text=lambda _: _condition_text(response.condition), value=dict, output=output)


def _condition_text(condition: Condition, *, is_inner: bool = False) -> str:
    """Format a condition, such as ``(folder in [a, b] or public) and not id in [c]``."""
    operands = [_condition_text(each, is_inner=True) for each in condition.operands]
    match condition.operator:
        case Condition.OPERATOR_IN:
            return f"{condition.column or 'id'} in [{', '.join(condition.values)}]"
        case Condition.OPERATOR_IS_TRUE:
            return condition.column
        case Condition.OPERATOR_NOT:
            return f"not {operands[0]}"
        case Condition.OPERATOR_ANY | Condition.OPERATOR_ALL:
            is_any = condition.operator == Condition.OPERATOR_ANY
            joined = (" or " if is_any else " and ").join(operands)
            if is_inner:
                return f"({joined})"
            return joined or ("false" if is_any else "true")
    raise CallFailed(f"the node sent the unknown operator {condition.operator}", grpc.StatusCode.UNIMPLEMENTED)


def _asker_of(node: NodeClient, given: dict[str, Any]) -> Asker:
    context = context_of(node, given)
    return Asker.of(node, context, schema_version=given["schema_version"], snap_token=given["snap_token"], warn=warn)


def _run_lookup(asker: Asker, texts: Sequence[str]) -> Iterable[str]:
    """Run the lookup that the words ask for, and return its results.

    Raises:
        InvalidRequest: The question does not leave out exactly the entity's id, the subject's id or the permission.
    """
    match texts:
        case [first, second]:
            # Subject and entity have the same form, so try both orders and take the first that has any permission.
            pairs = [(second, first), (first, second)]
            found = (list(asker.permissions(EntityRef.parse(one), SubjectRef.parse(other))) for one, other in pairs)
            return next(filter(None, found), [])
        case [_] | [_, _, _]:
            return ask_first_known(parse_question(texts, DataPattern.parse), partial(_look_up_ids, asker))
        case _:
            raise InvalidRequest(f"expected one question, got {' '.join(texts)!r}")


def _look_up_ids(asker: Asker, asked: DataPattern) -> Iterator[str]:
    """Look up entities or subjects, depending on which id is left out."""
    if asked.relation and asked.subject_id and not asked.entity_id:
        found = asker.entities(asked)
    elif asked.relation and asked.subject_type and asked.entity_id and not asked.subject_id:
        found = asker.subjects(asked)
    else:
        raise InvalidRequest(
            f"expected a question such as document#view@user:ann or document:plan#view@user, got {asked}"
        )
    # Fetch the first page now, so that an unknown name fails while the other word order can still be tried.
    first = list(islice(found, 1))
    if not first:
        asker.warn_of_unknown_ids(asked)
    return chain(first, found)


def parse_question[T](texts: Sequence[str], parse: Callable[[str], T]) -> Sequence[T]:
    """Parse a question of one or three words, and return each way in which it can be read.

    Three words are read first with the subject at the front, then with the subject at the end.

    Raises:
        InvalidRequest: The words cannot be read in any way.
    """
    forms = [f"{texts[2]}#{texts[1]}@{texts[0]}", f"{texts[0]}#{texts[1]}@{texts[2]}"] if len(texts) == 3 else texts
    found = []
    errors = []
    for form in forms:
        try:
            found.append(parse(form))
        except InvalidRequest as error:
            errors.append(error)
    if not found:
        raise errors[0]
    return found


def ask_first_known[T, R](questions: Sequence[T], ask: Callable[[T], R]) -> R:
    """Ask each reading of a question in turn, and return the first answer whose names the schema knows.

    Raises:
        CallFailed: The schema knows none of the readings, or a call fails for another reason.
    """
    failures: list[CallFailed] = []
    for question in questions:
        try:
            return ask(question)
        except CallFailed as error:
            if not error.reason.endswith("_NOT_FOUND"):
                raise
            failures.append(error)
    texts = dict.fromkeys(str(error) for error in failures)
    raise CallFailed("; the other way round: ".join(texts), failures[0].code, failures[0].reason)


def _questions(texts: Sequence[str]) -> Iterator[Sequence[RelationTuple]]:
    """Return the questions from the command line and standard input, each as a list of its readings.

    Ends the command for a malformed question.
    """
    # Three words are one question if the middle one is a permission, which never has a colon.
    if len(texts) == 3 and ":" not in texts[1]:
        try:
            return iter([parse_question(texts, RelationTuple.parse)])
        except InvalidRequest as error:
            raise click.UsageError(str(error)) from error
    return ([question] for question in parse_texts(RelationTuple.parse, texts))
