"""Finds reference cycles that keep Ringward's objects or frames alive."""

import gc
from collections import deque
from contextlib import contextmanager
from types import FrameType, FunctionType


@contextmanager
def no_cycles():
    """Fail if the block leaves garbage of ours that only the collector can free, and show its cycles."""
    gc.freeze()  # hides earlier garbage, and is much faster than collecting it
    gc.disable()
    try:
        yield
        gc.set_debug(gc.DEBUG_SAVEALL)
        gc.collect()
        found = _describe(gc.garbage)
    finally:
        gc.set_debug(0)
        gc.garbage.clear()
        gc.unfreeze()
        gc.enable()
    assert not found, "\n".join(["reference cycles:", *sorted(found)])


def _describe(garbage):
    """Return a line for each kind of cycle from which an object of ours can be reached."""
    objects = {id(each): each for each in garbage}
    referrers = {key: [] for key in objects}
    for key, each in objects.items():
        for target in objects.keys() & map(id, gc.get_referents(each)):
            referrers[target].append(key)
    # The clients run in this process too, and have cycles of their own.
    pending = [key for key, each in objects.items() if _name_of(each).startswith("ringward.")]
    seen = set(pending)
    lines = set()
    while pending:
        key = pending.pop()
        if names := [_name_of(objects[each]) for each in _cycle_through(key, referrers)]:
            names = [name for name in names if name != "builtins.traceback"]
            first = names.index(max(names))
            lines.add(" -> ".join(names[first:] + names[:first]))
        else:
            pending += set(referrers[key]) - seen
            seen.update(referrers[key])
    return lines


def _cycle_through(start, referrers):
    """Return the shortest cycle through an object; empty if there is none."""
    paths = deque([[start]])
    seen = set()
    while paths:
        path = paths.popleft()
        if start in referrers[path[0]]:
            return path
        paths += ([each, *path] for each in referrers[path[0]] if each not in seen)
        seen.update(referrers[path[0]])
    return []


def _name_of(found):
    if isinstance(found, FrameType):
        return f"{found.f_globals.get('__name__')}.{found.f_code.co_qualname}()"
    named = found if isinstance(found, FunctionType) else type(found)
    return f"{named.__module__}.{named.__qualname__}"
