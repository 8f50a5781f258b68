from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class StoredLease(_message.Message):
    __slots__ = ("lease_ms", "wait_ms")
    LEASE_MS_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    lease_ms: int
    wait_ms: int
    def __init__(self, lease_ms: _Optional[int] = ..., wait_ms: _Optional[int] = ...) -> None: ...

class ShowLeaseRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ShowLeaseResponse(_message.Message):
    __slots__ = ("lease",)
    LEASE_FIELD_NUMBER: _ClassVar[int]
    lease: StoredLease
    def __init__(self, lease: _Optional[_Union[StoredLease, _Mapping[str, object]]] = ...) -> None: ...

class SetLeaseRequest(_message.Message):
    __slots__ = ("lease_ms",)
    LEASE_MS_FIELD_NUMBER: _ClassVar[int]
    lease_ms: int
    def __init__(self, lease_ms: _Optional[int] = ...) -> None: ...

class SetLeaseResponse(_message.Message):
    __slots__ = ("lease",)
    LEASE_FIELD_NUMBER: _ClassVar[int]
    lease: StoredLease
    def __init__(self, lease: _Optional[_Union[StoredLease, _Mapping[str, object]]] = ...) -> None: ...

class WaitLeaseRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class WaitLeaseResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...
