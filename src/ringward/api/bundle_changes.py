"""Turns a bundle and its arguments into the tuples and attributes it writes and deletes.

A template is first split at its separators (``:``, ``#``, ``@``, ``$``, ``|``, and the commas of a list), and only then
are its parts filled. So an argument is one plain value, whatever characters it has: in ``user:{{.uid}}`` it is an id,
in ``string[]:{{.tag}}`` one element.

Only where a template lacks a separator must an argument supply it, as part of a larger value: a subject such as
``group:1#member`` for ``doc:{{.id}}#viewer@{{.who}}``, or a whole tuple for ``{{.row}}``.

Of Go's template language ``{{.name}}`` is understood, also with spaces and trim markers (``{{- .name -}}``), and
so are comments without double braces inside, but no functions or conditionals. A value is not escaped, and never read
as a template itself.

The results must pass the contract's validation rules for a Data.Write.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import chain, zip_longest

from ringward.api.validation import check_fields
from ringward.convert import attribute_to_proto, tuple_to_proto
from ringward.model.attributes import Attribute, AttributeKind, AttributeValue
from ringward.model.errors import ErrorCode, InvalidRequest, LimitExceeded
from ringward.model.tuples import ELLIPSIS_RELATION, WILDCARD, EntityRef, RelationTuple, SubjectRef
from ringward.storage.base import Bundle, BundleOperation, Changeset
from ringward.storage.reads import AttributeFilter, DataFilter, TupleFilter

MAX_FILLED_CHARACTERS = 4 * 1024 * 1024
"""How much text one run may produce: what one message can carry. Without this limit, an argument that is used many
times would let a small request fill the memory of a node."""

_OPENING = "{{"
_CLOSING = "}}"
_BLANKS = " \t\r\n"
_FIELD = re.compile(rf"(?:-[{_BLANKS}])?[{_BLANKS}]*\.([^\W\d]\w*)[{_BLANKS}]*(?:[{_BLANKS}]-)?")  # names as in Go
_COMMENT = re.compile(rf"(?:-[{_BLANKS}])?/\*(?>.*?\*/)(?:[{_BLANKS}]-)?", re.DOTALL)
_NAME = re.compile(r"[^:#@$|\s]+")


@dataclass(frozen=True, slots=True)
class _TemplateSyntax[T]:
    """The syntax of one kind of template: a tuple or an attribute.

    Attributes:
        written: The syntax as error messages show it.
        trim: Strips the whitespace that is not part of the text.
        separators: Matches what is left of a valid template without its other characters and its placeholders:
            ``:#@:`` for ``doc:{{.id}}#viewer@user:{{.uid}}``. Either all separators are present, and ids may contain
            more of them, or some are left to the arguments.
        no_separator: Matches any other character.
        read: Fills a template with arguments, and parses the result.
    """

    written: str
    trim: Callable[[str], str]
    separators: re.Pattern[str]
    no_separator: re.Pattern[str]
    read: Callable[[Template, Mapping[str, str]], T]


def check_bundle(bundle: Bundle) -> None:
    """Validate that the bundle can be run, given the right arguments.

    Raises InvalidRequest (ALREADY_EXIST) for a text that appears twice in one list of one operation, and InvalidRequest
    (VALIDATION) for a bundle without a name and for a text that no argument can make a tuple or an attribute.
    """
    if not bundle.name:
        raise InvalidRequest("a bundle needs a name", ErrorCode.VALIDATION)
    with _named(bundle):
        for operation in bundle.operations:
            _check_list("relationships_write", operation.relationships_write, _TUPLE)
            _check_list("relationships_delete", operation.relationships_delete, _TUPLE)
            _check_list("attributes_write", operation.attributes_write, _ATTRIBUTE)
            _check_list("attributes_delete", operation.attributes_delete, _ATTRIBUTE)


def count_changes(bundle: Bundle) -> int:
    """Return how many tuples and attributes the bundle writes and deletes."""
    return sum(1 for _ in _texts(bundle))


def changes_of(bundle: Bundle, arguments: Mapping[str, str]) -> list[Changeset]:
    """Return the changes of a run of the bundle, one Changeset for each operation.

    Arguments that the bundle does not declare may be given too.

    Raises:
        InvalidRequest: MISSING_ARGUMENT for a declared argument that is not given; VALIDATION, quoting the result, for
            a text that is not a tuple or an attribute once it is filled.
        LimitExceeded: If the filled texts would exceed MAX_FILLED_CHARACTERS.
    """
    with _named(bundle):
        missing = [name for name in bundle.arguments if name not in arguments]
        if missing:
            message = f"missing {', '.join(clipped(name) for name in missing[:5])}"
            raise InvalidRequest(message, ErrorCode.MISSING_ARGUMENT)
        size = sum(Template.parse(text).size(arguments) for text in _texts(bundle))
        if size > MAX_FILLED_CHARACTERS:
            raise LimitExceeded(f"gives {size} characters of text; at most {MAX_FILLED_CHARACTERS} are accepted")
        return [_changeset(operation, arguments) for operation in bundle.operations]


def delete_templates(bundle: Bundle) -> Iterator[tuple[str, DataFilter]]:
    """Yield the text of each delete of a valid bundle, and a filter with the names that no argument can change.

    They come in the order of ``deletes_in`` for the changes of a run.
    """
    for operation in bundle.operations:
        for text in operation.relationships_delete:
            template = Template.parse(_TUPLE.trim(text))
            yield text, _fixed_of_tuple(template) if template.names else _read(text, _TUPLE, {})
        for text in operation.attributes_delete:
            entity, name, _ = _fixed_of_member(Template.parse(_ATTRIBUTE.trim(text)), "$", "|")
            yield text, AttributeFilter(entity.type, _listed(entity.id), _listed(name))


def deletes_in(changes: Changeset) -> Iterator[DataFilter]:
    """Yield a filter for each row that an operation deletes."""
    yield from changes.tuples_deleted
    yield from (AttributeFilter(key.entity_type, (key.entity_id,), (key.name,)) for key in changes.attributes_deleted)


def mistyped_lists(bundle: Bundle) -> Iterator[str]:
    """Yield how each list that looks mistyped in a valid bundle is parsed, with arguments' names as their values."""
    for text in chain.from_iterable(operation.attributes_write for operation in bundle.operations):
        if listed := text.partition("|string[]:")[2]:
            template = Template.parse(listed)
            items = template.fill({name: name for name in template.names}).split(",")
            if shown := AttributeValue.parse(AttributeKind.STRING_ARRAY, items).mistyped_list():
                yield shown


def mistyped_results(changesets: Sequence[Changeset]) -> Iterator[str]:
    """Yield the lists that look mistyped in the results of a run, where an argument may contain a comma.

    Words are masked, since they may be personal data.
    """
    for attribute in chain.from_iterable(changes.attributes_written for changes in changesets):
        items = attribute.value.value
        if isinstance(items, tuple) and (attribute.value.mistyped_list() or any("," in str(item) for item in items)):
            yield json.dumps([re.sub(r"\w+", "x", str(item)) for item in items])


def _texts(bundle: Bundle) -> Iterator[str]:
    for operation in bundle.operations:
        yield from operation.relationships_write
        yield from operation.attributes_write
        yield from operation.relationships_delete
        yield from operation.attributes_delete


def _changeset(operation: BundleOperation, arguments: Mapping[str, str]) -> Changeset:
    """Return the changes of one operation; the value of an attribute to delete is parsed, but ignored."""
    deleted = _read_list(operation.attributes_delete, _ATTRIBUTE, arguments)
    return Changeset(
        tuples_written=_read_list(operation.relationships_write, _TUPLE, arguments),
        attributes_written=_read_list(operation.attributes_write, _ATTRIBUTE, arguments),
        tuples_deleted=_read_list(operation.relationships_delete, _TUPLE, arguments),
        attributes_deleted=tuple(attribute.key for attribute in deleted),
    )


def _check_list[T](name: str, texts: Sequence[str], form: _TemplateSyntax[T]) -> None:
    seen: set[str] = set()
    for text in texts:
        if text in seen:
            raise InvalidRequest(f"{name} has {clipped(text)} twice", ErrorCode.ALREADY_EXIST)
        seen.add(text)
        template = Template.parse(text)
        if not form.separators.fullmatch(form.no_separator.sub("", "".join(template.literals))):
            raise InvalidRequest(f"{name}: expected {form.written}, got {clipped(text)}", ErrorCode.VALIDATION)
        # A text without placeholders can be validated completely now.
        if not template.names:
            _read(text, form, {})


def _read_list[T](texts: Sequence[str], form: _TemplateSyntax[T], arguments: Mapping[str, str]) -> tuple[T, ...]:
    return tuple(_read(text, form, arguments) for text in texts)


def _read[T](text: str, form: _TemplateSyntax[T], arguments: Mapping[str, str]) -> T:
    template = Template.parse(form.trim(text))
    try:
        return form.read(template, arguments)
    except InvalidRequest as error:
        result = f"{clipped(text)} gives {clipped(template.fill(arguments))}" if template.names else clipped(text)
        raise InvalidRequest(f"{result}: {str(error)[:500]}", ErrorCode.VALIDATION) from error


def _read_tuple(template: Template, arguments: Mapping[str, str]) -> RelationTuple:
    member = _read_member(template, "#", "@", arguments)
    if member is None:
        row = RelationTuple.parse(template.fill(arguments))
    else:
        entity, relation, subject = member
        row = RelationTuple(*entity, relation, *_read_subject(subject, arguments))
    check_fields(tuple_to_proto(row))
    return row


def _read_attribute(template: Template, arguments: Mapping[str, str]) -> Attribute:
    member = _read_member(template, "$", "|", arguments)
    # Cut the rest of the template, kind:value, at its colon. If it has none, an argument must supply it.
    typed = member[2].cut(":") if member else None
    if member is None or typed is None:
        attribute = Attribute.parse(template.fill(arguments))
    else:
        entity, name, _ = member
        attribute = Attribute(*entity, name, _read_value(*typed, arguments))
    check_fields(attribute_to_proto(attribute))
    if not _NAME.fullmatch(attribute.name):  # the contract has no rule for names of attributes
        raise InvalidRequest(f"an attribute's name has none of : # @ $ | and no blanks: {clipped(attribute.name)}")
    return attribute


def _read_member(
    template: Template, separator: str, end: str, arguments: Mapping[str, str]
) -> tuple[EntityRef, str, Template] | None:
    """Return the entity, the name and the rest of ``type:id#relation@…`` or ``type:id$name|…``.

    Returns None if the template has no ``end``. An id may contain that character too, so it is searched for after the
    separator first.
    """
    parts = template.cut(separator)
    ends = parts[1].cut(end) if parts else None
    if parts and ends:
        entity = _read_entity(parts[0], arguments)
        name = ends[0].fill(arguments)
        rest = ends[1]
    elif parts := template.cut(end):
        # The template lacks the separator, so an argument must supply it.
        owner, _, name = parts[0].fill(arguments).partition(separator)
        entity = EntityRef.parse(owner)
        rest = parts[1]
    else:
        return None
    if not name:
        raise InvalidRequest(f"nothing stands after {separator}")
    return entity, name, rest


def _read_subject(template: Template, arguments: Mapping[str, str]) -> SubjectRef:
    parts = template.cut("#")
    if parts is None:
        if template.cut(":") is None:
            return SubjectRef.parse(template.fill(arguments))
        return SubjectRef(*_read_entity(template, arguments))
    relation = parts[1].fill(arguments)
    if not relation:
        # An empty argument must not turn a group's members into the group itself.
        raise InvalidRequest("the relation of the subject is empty")
    return SubjectRef(*_read_entity(parts[0], arguments), "" if relation == ELLIPSIS_RELATION else relation)


def _read_entity(template: Template, arguments: Mapping[str, str]) -> EntityRef:
    parts = template.cut(":")
    if parts is None:
        return EntityRef.parse(template.fill(arguments))
    return EntityRef(parts[0].fill(arguments), parts[1].fill(arguments))


def _read_value(kind: Template, value: Template, arguments: Mapping[str, str]) -> AttributeValue:
    """Parse an attribute's value; an empty text gives an empty list for an array type."""
    read_kind = AttributeKind.parse(kind.fill(arguments))
    text = value.fill(arguments)
    if not read_kind.is_array:
        return AttributeValue.parse(read_kind, [text])
    return AttributeValue.parse(read_kind, [item.fill(arguments) for item in value.split(",")] if text else [])


def _fixed_of_tuple(template: Template) -> DataFilter:
    """Return a filter for what a tuple's template can give; the id ``*`` stands for an argument, which may be that."""
    entity, relation, rest = _fixed_of_member(template, "#", "@")
    if rest is None:
        return TupleFilter(entity.type, _listed(entity.id))
    owner, userset = rest.cut("#") or (rest, None)
    subject = _fixed_of_entity(owner)
    subject_relation = "" if userset is None or userset.fixed == ELLIPSIS_RELATION else userset.fixed
    # Only a tuple can say that the subject has no relation.
    if (userset and userset.names) or not (relation and subject.type):
        return TupleFilter(
            entity.type, _listed(entity.id), relation, subject.type, _listed(subject.id), subject_relation
        )
    return RelationTuple(
        entity.type, entity.id or WILDCARD, relation, subject.type, subject.id or WILDCARD, subject_relation
    )


def _fixed_of_member(template: Template, separator: str, end: str) -> tuple[EntityRef, str, Template | None]:
    """Split as ``_read_member`` does, but leave the parts empty that depend on an argument."""
    parts = template.cut(separator)
    if parts and (ends := parts[1].cut(end)):
        return _fixed_of_entity(parts[0]), ends[0].fixed, ends[1]
    owner, rest = template.cut(end) or (template, None)
    return EntityRef(_fixed_of_entity(owner).type, ""), "", rest


def _fixed_of_entity(template: Template) -> EntityRef:
    parts = template.cut(":")
    return EntityRef(parts[0].fixed, parts[1].fixed) if parts else EntityRef("", "")


def _listed(text: str) -> tuple[str, ...]:
    return (text,) if text else ()


@contextmanager
def _named(bundle: Bundle) -> Iterator[None]:
    """Prefix the errors of the block with the bundle's name."""
    try:
        yield
    except (InvalidRequest, LimitExceeded) as error:
        raise type(error)(f"bundle {clipped(bundle.name)}: {error}", error.code) from error


_TUPLE = _TemplateSyntax(
    written="type:id#relation@type:id[#relation]",
    trim=str.strip,
    separators=re.compile("[:@]*#@[:@]*#?|:?#?@?:?#?"),
    no_separator=re.compile("[^:#@]"),
    read=_read_tuple,
)
_ATTRIBUTE = _TemplateSyntax(
    written="type:id$name|kind:value",
    trim=str.lstrip,
    separators=re.compile(r"[:|]*\$\|:\$*|:?\$?\|?:?\$*"),
    no_separator=re.compile(r"[^:$|]"),
    read=_read_attribute,
)


@dataclass(frozen=True, slots=True)
class Template:
    """A parsed template: literals that alternate with the names of placeholders, starting and ending with a literal."""

    literals: tuple[str, ...]
    names: tuple[str, ...]

    @classmethod
    def parse(cls, text: str) -> Template:
        """Parse a template.

        Raises InvalidRequest (VALIDATION), quoting the part that is not understood.
        """
        before, *others = text.split(_OPENING)
        pieces: list[list[str]] = [[]]  # of each literal, which comments may divide
        names = []
        for part in others:
            action, closing, after = part.partition(_CLOSING)
            if not closing:
                raise _refusal(f"{{{{ is not closed in {clipped(text)}")
            # Go's trim markers, {{- and -}}, remove the whitespace beside the action.
            pieces[-1].append(before.rstrip(_BLANKS) if action.startswith("-") else before)
            before = after.lstrip(_BLANKS) if action.endswith("-") else after
            if not _COMMENT.fullmatch(action):
                names.append(_name_in(action))
                pieces.append([])
        pieces[-1].append(before)
        return cls(tuple(map("".join, pieces)), tuple(names))

    @property
    def fixed(self) -> str:
        """The text if it has no placeholder; otherwise empty."""
        return "" if self.names else self.literals[0]

    def size(self, arguments: Mapping[str, str]) -> int:
        """Return how many characters ``fill`` would produce."""
        return sum(map(len, self.literals)) + sum(len(arguments.get(name, "")) for name in self.names)

    def fill(self, arguments: Mapping[str, str]) -> str:
        """Return the text with its placeholders filled; one without an argument becomes empty."""
        values = (arguments.get(name, "") for name in self.names)
        return "".join(chain.from_iterable(zip_longest(self.literals, values, fillvalue="")))

    def cut(self, separator: str) -> tuple[Template, Template] | None:
        """Split at the first separator in the literals; return None if they have none."""
        for number, literal in enumerate(self.literals):
            before, found, after = literal.partition(separator)
            if found:
                return (
                    Template((*self.literals[:number], before), self.names[:number]),
                    Template((after, *self.literals[number + 1 :]), self.names[number:]),
                )
        return None

    def split(self, separator: str) -> Iterator[Template]:
        """Yield the parts between all separators in the literals."""
        rest: Template | None = self
        while rest is not None:
            part, rest = rest.cut(separator) or (rest, None)
            yield part


def clipped(text: str, limit: int = 200) -> str:
    """Quote a text for an error message, and truncate it if it is long.

    Messages travel in headers, which have little room.
    """
    return repr(text) if len(text) <= limit else f"{text[:limit]!r}…"


def _name_in(action: str) -> str:
    field = _FIELD.fullmatch(action)
    if field is None:
        raise _refusal(
            f"{clipped(_OPENING + action + _CLOSING)} is not supported in a bundle: a place is written {{{{.name}}}}, "
            "and functions, conditionals and other actions are not understood"
        )
    return field[1]


def _refusal(message: str) -> InvalidRequest:
    return InvalidRequest(message, ErrorCode.VALIDATION)
