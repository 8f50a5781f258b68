"""Translates OpenFGA's models, written in its modelling language or in JSON.

An OpenFGA relation may be stored and computed at once: ``define viewer: [user] or editor``. That becomes a relation
``viewer_direct`` for the tuples, and a permission ``viewer``, so that checks keep their names.

If the model itself uses ``viewer_direct``, the generated relation is ``viewer_direct_``, and so on. It thus always has
the most underscores, by which ``direct_relations`` recognizes it when tuples are imported later.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from ringward.schema.source import with_line_feeds
from ringward.tools.documents.documents import SourceDocument
from ringward.tools.transfer.foreign.expressions import Expression, ForeignTarget, Operation
from ringward.tools.transfer.foreign.names import local_name, longest_direct_name
from ringward.tools.transfer.foreign.openfga_json import WORD, json_tokens
from ringward.tools.transfer.foreign.tokens import Tokens, tokenize
from ringward.tools.transfer.foreign.translation import Translated, Translation

_COMMENT = re.compile(r"(^|\s)#[^\n]*")


def translate_openfga(text: str, place: str, first_line: int = 1) -> Translated:
    """Return the model in Ringward's schema language.

    Raises:
        UnusableFile: Something is not supported. Each problem names its line.
    """
    return translate_modules([SourceDocument(place, text)], place, first_line)


def translate_modules(modules: Sequence[SourceDocument], place: str, first_line: int = 1) -> Translated:
    """Translate a model that is in several files, as ``translate_openfga`` does."""
    schema = Translation(place)
    files = [_tokens(module, first_line) for module in modules]
    taken = {local_name(word) for tokens in files for word in tokens if "direct" in word}
    for tokens in files:
        schema.place = tokens.place
        _module(tokens, schema, taken)
    schema.place = place
    return schema.finish()


def _tokens(module: SourceDocument, first_line: int) -> Tokens:
    text = with_line_feeds(module.text)
    if text.lstrip().startswith("{"):
        return Tokens(json_tokens(text, module.place, first_line), module.place)
    return Tokens(tokenize(_COMMENT.sub(r"\1", text), first_line, word=WORD), module.place)


def _module(tokens: Tokens, schema: Translation, taken: set[str]) -> None:
    if tokens.take("model", "module") == "model":
        tokens.take("schema")
    tokens.take()  # the version, or the name of the module
    while tokens.next:
        line = tokens.line
        keyword = tokens.take("type", "extend", "condition")
        if keyword == "condition":
            schema.take_condition(tokens, keyword, needs_all_values=True)
            continue
        if keyword == "extend":
            tokens.take("type")
        type_ = schema.take_type(tokens)
        schema.begin_type(type_, line, is_extension=keyword == "extend")
        tokens.skip("relations")
        while tokens.skip("define"):
            _define(tokens, schema, type_, taken)


def _define(tokens: Tokens, schema: Translation, type_: str, taken: set[str]) -> None:
    line = tokens.line
    name = schema.take_member(tokens)
    schema.begin_member(type_, name, line)
    tokens.take(":")
    longest = longest_direct_name(name, taken)
    direct = f"{longest}_" if longest else f"{name}_direct"
    targets: list[ForeignTarget] = []
    expression = _expression(tokens, schema, direct, targets)
    # A relation that is only stored needs no permission, and keeps its name.
    if expression == direct:
        schema.relations[type_][name] = targets
        return
    schema.permissions[type_][name] = expression
    if targets:
        schema.begin_member(type_, direct, line, part_of=name)
        schema.relations[type_][direct] = targets


def _expression(tokens: Tokens, schema: Translation, direct: str, targets: list[ForeignTarget]) -> Expression:
    """Parse operands that are joined by one kind of operator, as the language demands.

    Args:
        direct: The name that stands for the directly stored tuples in the expression.
        targets: Receives the targets of these tuples.
    """
    operands = [_operand(tokens, schema, direct, targets)]
    operator = tokens.next
    if operator not in ("or", "and", "but"):
        return operands[0]
    while tokens.skip(operator):
        if operator == "but":
            tokens.take("not")
        operands.append(_operand(tokens, schema, direct, targets))
    return Operation("not" if operator == "but" else operator, operands)


def _operand(tokens: Tokens, schema: Translation, direct: str, targets: list[ForeignTarget]) -> Expression:
    if tokens.skip("("):
        inner = _expression(tokens, schema, direct, targets)
        tokens.take(")")
        return inner
    if tokens.skip("["):
        while True:
            schema.take_target(tokens, targets)
            if tokens.take(",", "]") == "]":
                return direct
    name = schema.take_member(tokens)
    return f"{schema.take_member(tokens)}.{name}" if tokens.skip("from") else name
