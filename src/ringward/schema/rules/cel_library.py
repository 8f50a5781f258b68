"""Imports the CEL library, which has no wheel for some platforms.

Only schemas with rules need it.
"""

from __future__ import annotations

from ringward.model.errors import RulesUnavailable

__all__ = ["HAS_CEL", "NO_CEL", "cel", "require_cel"]

NO_CEL = (
    "schemas with rules need the package cel-expr-python, for nodes and for commands; install Ringward with Python 3.14"
    " on x86-64 or arm64 (in a checkout: make run PYTHON=python3.14), or use the container image"
)

try:
    from cel_expr_python import cel
except ModuleNotFoundError:
    cel = None  # type: ignore[assignment, unused-ignore]

HAS_CEL = cel is not None


def require_cel() -> None:
    """Raise RulesUnavailable if the library is not installed."""
    if not HAS_CEL:
        raise RulesUnavailable(NO_CEL)
