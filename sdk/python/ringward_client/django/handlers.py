"""Finds the methods that a view's handler calls, so that one without any check can be denied before it runs."""

from __future__ import annotations

import dis
from collections.abc import Iterator
from functools import lru_cache
from types import CellType, CodeType, FunctionType

_IN_HELPERS = {
    "check_object_permissions": "self.check_object_permissions",
    **{each: each for each in ("has_perm", "ahas_perm", "permitted")},
}


@lru_cache(4096)
def calls_of(view: type, method: str) -> frozenset[str]:
    """Return the names in a method's code, and in the methods that it reaches through ``self`` and ``super()``.

    Attributes of those two are given as ``self.name``. A name counts in any branch. Of plain functions
    that these call, only the checks are included.
    """
    found: set[str] = set()
    pending = [method]
    while pending:
        name = pending.pop()
        for definition in (vars(each)[name] for each in view.__mro__ if name in vars(each)):
            names = {*_names_in_function(definition, set())}
            pending += [each.removeprefix("self.") for each in names - found if each.startswith("self.")]
            found |= names
            if not names & {name, f"self.{name}"} or "super" not in names:  # the overridden method is not called
                break
    return frozenset(found)


def _names_in_function(function: object, seen: set[object]) -> Iterator[str]:
    if isinstance(function, property):
        function = function.fget
    function = getattr(function, "real_func", getattr(function, "func", function))  # a cached property
    if not isinstance(function, FunctionType) or function in seen:
        return
    seen.add(function)
    yield from (names := [*_names_in_code(function.__code__)])
    for helper in map(function.__globals__.get, names):
        if isinstance(helper, FunctionType):
            yield from (_IN_HELPERS[each] for each in helper.__code__.co_names if each in _IN_HELPERS)
    for cell in function.__closure__ or ():  # a decorator keeps the function that it wraps here
        if cell != CellType():
            yield from _names_in_function(cell.cell_contents, seen)


def _names_in_code(code: CodeType) -> Iterator[str]:
    previous = None
    for instruction in dis.get_instructions(code):
        operation, name = instruction.opname, instruction.argval
        if operation == "EXTENDED_ARG" or (previous == "super" and operation in ("PRECALL", "CALL")):
            continue
        if isinstance(name, CodeType):
            yield from _names_in_code(name)
        elif operation in ("LOAD_ATTR", "LOAD_METHOD", "LOAD_SUPER_ATTR") and previous in ("self", "super"):
            yield f"self.{name}"
        elif instruction.opcode in dis.hasname:
            yield name
        previous = name[-1] if isinstance(name, tuple) and name else name  # Python 3.13 loads two variables at once
