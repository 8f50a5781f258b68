"""Reads the application's code for the guards, and refuses code in which they could overlook a name."""

from __future__ import annotations

import dis
from types import CodeType

from django.core.exceptions import ImproperlyConfigured

# All that refer to a global, an attribute or a module in Python 3.11 to 3.15.
_NAME_OPERATIONS = {
    *(f"{verb}_{place}" for verb in ("LOAD", "STORE", "DELETE") for place in ("ATTR", "GLOBAL", "NAME")),
    *("LOAD_METHOD", "LOAD_SUPER_ATTR", "LOAD_FROM_DICT_OR_GLOBALS", "IMPORT_NAME", "IMPORT_FROM"),
}


def instructions_of(code: CodeType) -> list[dis.Instruction]:
    """Raises ImproperlyConfigured if a newer Python refers to a name in a way that is not known here."""
    instructions = [*dis.get_instructions(code)]
    for each in instructions:
        if each.opcode in dis.hasname and each.opname not in _NAME_OPERATIONS:
            raise ImproperlyConfigured(
                f"{code.co_qualname} cannot be inspected: this Python's instruction {each.opname} is unknown;"
                " upgrade ringward-client"
            )
    return instructions
