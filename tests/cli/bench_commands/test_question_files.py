"""Each line of the input is sent, counted in a warning, or refused."""

import gzip
import json
from itertools import islice

import pytest

from ringward.bench.systems.permify import PermifyEndpoint
from ringward.cli.bench_commands.question_files import read_checks
from ringward.model.check import NO_CONTEXT, Context
from ringward.proto.base.v1.service_pb2 import PermissionCheckRequest
from ringward.tools.documents.documents import UnusableFile

QUESTIONS = "doc:a#view@user:ann\r\n\r\ndoc:b#view@team:x#member\r\ndoc:a#view@user:ann"


def record(**fields):
    return (
        json.dumps({"tenant_id": "acme", "entity": "doc:a", "permission": "view", "subject": "user:ann", **fields})
        + "\n"
    )


@pytest.fixture
def read(tmp_path):
    def read(content, *more, context=NO_CONTEXT):
        (tmp_path / "input").write_bytes(content.encode() if isinstance(content, str) else content)
        return read_checks([str(tmp_path / name) for name in ("input", *more)], tenant="acme", context=context)

    return read


@pytest.mark.parametrize(
    "content",
    [QUESTIONS, QUESTIONS.encode("utf-16"), gzip.compress(QUESTIONS.encode())],
    ids=["plain", "utf-16", "gzip"],
)
def test_processes_share_the_questions_in_order_and_start_over(read, content):
    checks, warnings = read(content)
    assert (str(checks), warnings) == ("3, of which 2 are different", [])
    numbers = [[check.number for check in islice(checks.operations(process, 2), 3)] for process in (0, 1)]
    assert numbers == [[0, 0, 1], [1, 0, 0]]


def test_a_record_is_sent_with_its_context_but_without_its_token(read):
    checks, _ = read(
        record(context={"data": {"hour": 9}}, snap_token="old", schema_version="v", depth=7, arguments=["size"])
    )
    sent = PermissionCheckRequest.FromString(PermifyEndpoint((), "acme").request(next(checks.sample())).body)
    assert (sent.context.data["hour"], sent.arguments[0].computed_attribute.name) == (9, "size")
    assert (sent.metadata.snap_token, sent.metadata.schema_version, sent.metadata.depth) == ("", "", 7)


def test_checks_differ_by_their_context_but_not_by_its_order(read):
    checks, _ = read("".join(record(context={"data": data}) for data in ({"a": 1, "b": 2}, {"b": 2, "a": 1}, {"a": 2})))
    assert str(checks) == "3, of which 2 are different"


def test_a_given_context_is_for_questions_only(read):
    context = Context(data={"hour": 9})
    assert next(read(QUESTIONS, context=context)[0].sample()).context == context
    with pytest.raises(UnusableFile, match="its own contexts"):
        read(record(), context=context)


@pytest.mark.parametrize(
    ("line", "count", "text"),
    [
        (record(tenant_id="other"), 1, "such as other"),
        (record(method="SubjectPermission", permission=""), 1, "no permission"),
        (record()[:30], 1, "ends within a record"),
        (record(method="BulkCheck"), 2, "single checks"),
        (record(masked=True), 2, "masked"),
        (record(error="no"), 2, "may fail again"),
        (record(sampling_rate=0.01), 2, "only a sample"),
    ],
)
def test_each_difference_from_the_recorded_traffic_has_a_warning(read, line, count, text):
    checks, (warning,) = read(record() + line)
    assert len(checks) == count
    assert text in warning


def test_a_rotated_file_is_read_or_named(read, tmp_path):
    (tmp_path / "input.1").write_text(record())
    assert "input.1" in read(record())[1][0]
    checks, warnings = read(record(), "input.1")
    assert (len(checks), warnings) == (2, [])


@pytest.mark.parametrize(
    ("content", "message"),
    [
        ("", "no questions"),
        (record(tenant_id="other"), "no questions for tenant 'acme'.*such as other"),
        (QUESTIONS + "\ndoc#view@user:ann", "input:5"),
        (b"doc:\xe4#view@user:ann", "input: not UTF-8 text: see line 1"),
        (record() + "rubbish\n" + record(), "input:2"),
        (record() + record(entity="doc"), "record 2"),
    ],
)
def test_unusable_input_is_refused(read, content, message):
    with pytest.raises(UnusableFile, match=message):
        read(content)
