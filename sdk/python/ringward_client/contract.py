"""Loads the wire messages into a private descriptor pool.

The server and Permify's client both register ``base/v1/*.proto`` in protobuf's default pool, where a second copy is an
error. The classes are made at run time and have no static types; none of them appears in the public interface.
"""

from __future__ import annotations

from functools import cache
from importlib.resources import files
from typing import Any

from google.protobuf.descriptor_pb2 import FileDescriptorSet
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message_factory import GetMessageClass


@cache
def message(name: str) -> Any:
    """Return the class of a message, such as ``base.v1.Tuple``."""
    return GetMessageClass(_pool().FindMessageTypeByName(name))


@cache
def _pool() -> DescriptorPool:
    pool = DescriptorPool()
    for file in FileDescriptorSet.FromString(files(__package__).joinpath("contract.binpb").read_bytes()).file:
        pool.AddSerializedFile(file.SerializeToString())
    return pool
