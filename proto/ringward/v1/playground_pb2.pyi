from ringward.proto.ringward.v1 import insight_pb2 as _insight_pb2
from ringward.proto.ringward.v1 import inspect_pb2 as _inspect_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class PlaygroundRequest(_message.Message):
    __slots__ = ("file", "explain", "explain_id")
    FILE_FIELD_NUMBER: _ClassVar[int]
    EXPLAIN_FIELD_NUMBER: _ClassVar[int]
    EXPLAIN_ID_FIELD_NUMBER: _ClassVar[int]
    file: str
    explain: int
    explain_id: str
    def __init__(self, file: _Optional[str] = ..., explain: _Optional[int] = ..., explain_id: _Optional[str] = ...) -> None: ...

class PlaygroundResponse(_message.Message):
    __slots__ = ("fault", "problems", "warnings", "assertions", "explained", "faults")
    FAULT_FIELD_NUMBER: _ClassVar[int]
    PROBLEMS_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    ASSERTIONS_FIELD_NUMBER: _ClassVar[int]
    EXPLAINED_FIELD_NUMBER: _ClassVar[int]
    FAULTS_FIELD_NUMBER: _ClassVar[int]
    fault: _inspect_pb2.SchemaFault
    problems: _containers.RepeatedCompositeFieldContainer[FileRemark]
    warnings: _containers.RepeatedCompositeFieldContainer[FileRemark]
    assertions: _containers.RepeatedCompositeFieldContainer[CheckedAssertion]
    explained: ExplainedAssertion
    faults: _containers.RepeatedCompositeFieldContainer[_inspect_pb2.SchemaFault]
    def __init__(self, fault: _Optional[_Union[_inspect_pb2.SchemaFault, _Mapping[str, object]]] = ..., problems: _Optional[_Iterable[_Union[FileRemark, _Mapping[str, object]]]] = ..., warnings: _Optional[_Iterable[_Union[FileRemark, _Mapping[str, object]]]] = ..., assertions: _Optional[_Iterable[_Union[CheckedAssertion, _Mapping[str, object]]]] = ..., explained: _Optional[_Union[ExplainedAssertion, _Mapping[str, object]]] = ..., faults: _Optional[_Iterable[_Union[_inspect_pb2.SchemaFault, _Mapping[str, object]]]] = ...) -> None: ...

class FileRemark(_message.Message):
    __slots__ = ("line", "message")
    LINE_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    line: int
    message: str
    def __init__(self, line: _Optional[int] = ..., message: _Optional[str] = ...) -> None: ...

class CheckedAssertion(_message.Message):
    __slots__ = ("scenario", "kind", "title", "line", "passed", "expected", "actual", "ids", "context")
    SCENARIO_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    TITLE_FIELD_NUMBER: _ClassVar[int]
    LINE_FIELD_NUMBER: _ClassVar[int]
    PASSED_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_FIELD_NUMBER: _ClassVar[int]
    ACTUAL_FIELD_NUMBER: _ClassVar[int]
    IDS_FIELD_NUMBER: _ClassVar[int]
    CONTEXT_FIELD_NUMBER: _ClassVar[int]
    scenario: str
    kind: str
    title: str
    line: int
    passed: bool
    expected: str
    actual: str
    ids: _containers.RepeatedScalarFieldContainer[str]
    context: str
    def __init__(self, scenario: _Optional[str] = ..., kind: _Optional[str] = ..., title: _Optional[str] = ..., line: _Optional[int] = ..., passed: _Optional[bool] = ..., expected: _Optional[str] = ..., actual: _Optional[str] = ..., ids: _Optional[_Iterable[str]] = ..., context: _Optional[str] = ...) -> None: ...

class ExplainedAssertion(_message.Message):
    __slots__ = ("subject", "permission", "entity", "explanation", "error", "restored")
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    PERMISSION_FIELD_NUMBER: _ClassVar[int]
    ENTITY_FIELD_NUMBER: _ClassVar[int]
    EXPLANATION_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    RESTORED_FIELD_NUMBER: _ClassVar[int]
    subject: str
    permission: str
    entity: str
    explanation: _insight_pb2.ExplainResponse
    error: str
    restored: _containers.RepeatedCompositeFieldContainer[_insight_pb2.Evidence]
    def __init__(self, subject: _Optional[str] = ..., permission: _Optional[str] = ..., entity: _Optional[str] = ..., explanation: _Optional[_Union[_insight_pb2.ExplainResponse, _Mapping[str, object]]] = ..., error: _Optional[str] = ..., restored: _Optional[_Iterable[_Union[_insight_pb2.Evidence, _Mapping[str, object]]]] = ...) -> None: ...
