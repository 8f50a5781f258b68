from ringward.proto.base.v1 import base_pb2 as _base_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class DecideResponse(_message.Message):
    __slots__ = ("results",)
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    results: _containers.RepeatedCompositeFieldContainer[ItemResult]
    def __init__(self, results: _Optional[_Iterable[_Union[ItemResult, _Mapping[str, object]]]] = ...) -> None: ...

class ItemResult(_message.Message):
    __slots__ = ("can", "error")
    CAN_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    can: _base_pb2.CheckResult
    error: ItemError
    def __init__(self, can: _Optional[_Union[_base_pb2.CheckResult, str]] = ..., error: _Optional[_Union[ItemError, _Mapping[str, object]]] = ...) -> None: ...

class ItemError(_message.Message):
    __slots__ = ("code", "reason", "explanation")
    CODE_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    EXPLANATION_FIELD_NUMBER: _ClassVar[int]
    code: int
    reason: str
    explanation: str
    def __init__(self, code: _Optional[int] = ..., reason: _Optional[str] = ..., explanation: _Optional[str] = ...) -> None: ...
