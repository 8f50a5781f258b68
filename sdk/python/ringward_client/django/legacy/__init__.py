"""Keeps ``RingwardPermission`` and ``RingwardFilter`` working for applications that were written for them.

They infer from a handler's checks and queries whether it was allowed to run, which cannot be done reliably. The package
is frozen: it gets no features, and ``RingwardGuard`` imports nothing from it. Importing it patches Django.
README.md in this folder has the rules that it applies.
"""

from .permission import RingwardFilter, RingwardPermission

__all__ = ["RingwardFilter", "RingwardPermission"]
