from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable
from typing import ClassVar as _ClassVar, Optional as _Optional

DESCRIPTOR: _descriptor.FileDescriptor

class LookupSubjectsResponse(_message.Message):
    __slots__ = ("everyone", "subject_ids", "excluded_ids", "continuous_token", "has_wildcard")
    EVERYONE_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_IDS_FIELD_NUMBER: _ClassVar[int]
    EXCLUDED_IDS_FIELD_NUMBER: _ClassVar[int]
    CONTINUOUS_TOKEN_FIELD_NUMBER: _ClassVar[int]
    HAS_WILDCARD_FIELD_NUMBER: _ClassVar[int]
    everyone: bool
    subject_ids: _containers.RepeatedScalarFieldContainer[str]
    excluded_ids: _containers.RepeatedScalarFieldContainer[str]
    continuous_token: str
    has_wildcard: bool
    def __init__(self, everyone: _Optional[bool] = ..., subject_ids: _Optional[_Iterable[str]] = ..., excluded_ids: _Optional[_Iterable[str]] = ..., continuous_token: _Optional[str] = ..., has_wildcard: _Optional[bool] = ...) -> None: ...
