from __future__ import annotations

import csv
import json
from collections.abc import Callable, Sequence
from pathlib import Path

import pytest

from ringward.proto.base.v1.base_pb2 import CHECK_RESULT_ALLOWED
from ringward.tools.replay import summary
from tests.support.commands import Run
from tests.support.html_page import taken_apart
from tests.tools.replay.insight_node import InsightNode

SCHEMA = "entity user {}\nentity document { relation owner @user  permission view = owner }\n"
HOSTILE = "=1+1<script>alert(1)</script>\x1b[31m\u202e"


def write(file: Path, *subjects: str, can: str = "allowed", **more: object) -> str:
    file.write_text(
        "".join(
            json.dumps({"entity": "document:plan", "permission": "view", "subject": subject, "can": can, **more}) + "\n"
            for subject in subjects
        )
    )
    return str(file)


@pytest.fixture
def schema(tmp_path: Path) -> str:
    file = tmp_path / "new.perm"
    file.write_text(SCHEMA)
    return str(file)


@pytest.fixture
def replay(run: Run, insight_node: InsightNode, schema: str) -> Run:
    def replay(*words: str, code: int = 0, stdin: str | None = None):
        result = run("replay", "--schema", schema, *words, "--address", insight_node.address, stdin=stdin)
        assert result.exit_code == code, result.output
        return result

    return replay


def allow(node: InsightNode, *subjects: str) -> None:
    node.replies |= {(SCHEMA, f"document:plan#view@{subject}"): CHECK_RESULT_ALLOWED for subject in subjects}


def test_the_exit_code_says_whether_access_changes(replay: Run, insight_node: InsightNode, tmp_path: Path) -> None:
    file = write(tmp_path / "a.jsonl", "user:ann", "user:bob")
    result = replay(file, code=1)
    assert "document view: 2 checks lose access\n  user:ann  document:plan  because of" in result.output
    assert "2 checks asked again: 2 lose access" in result.output
    allow(insight_node, "user:ann", "user:bob")
    assert "nobody gains or loses access" in replay(file).output
    assert "1 gains access" in replay(write(tmp_path / "b.jsonl", "user:ann", can="denied"), code=1).output


def test_several_files_and_standard_input_are_read(replay: Run, insight_node: InsightNode, tmp_path: Path) -> None:
    allow(insight_node, "user:ann", "user:bob")
    files = [write(tmp_path / f"{name}.jsonl", f"user:{name}") for name in ("ann", "bob")]
    assert "2 checks asked again" in replay(*files).output
    assert "1 check asked again" in replay("-", stdin=Path(files[0]).read_text()).output
    assert "only one FILE can be -" in replay("-", "-", code=2).stderr


def test_reports_escape_user_input(replay: Run, tmp_path: Path) -> None:
    file = write(tmp_path / "a.jsonl", f"user:{HOSTILE}", evidence=[HOSTILE], id=HOSTILE)
    reports = [tmp_path / f"flips.{suffix}" for suffix in ("html", "csv", "json", "jsonl", "txt")]
    printed = replay(file, *(word for report in reports for word in ("--report", str(report))), code=1).output
    html, table, whole, lines, text = (report.read_text() for report in reports)
    for form in (printed, html, table, whole, lines, text):
        assert not {"\x1b", "\u202e"} & set(form)
    page = taken_apart(html)
    assert page.all("script") == []
    assert "<script>alert(1)</script>" in page.all("td")[0].text
    (row,) = csv.DictReader(table.splitlines())
    assert row["id"].startswith("'=1+1")
    (permission,) = json.loads(whole)["permissions"]
    assert permission["listed"][0]["subject"] == json.loads(lines)["subject"] == f"user:{HOSTILE}"


@pytest.mark.parametrize("output", ["json", "jsonl", "csv", "html"])
def test_a_report_can_be_printed(replay: Run, tmp_path: Path, output: str) -> None:
    file = write(tmp_path / "a.jsonl", "user:ann")
    report = tmp_path / f"flips.{output}"
    result = replay(file, "--output", output, "--report", str(report), code=1)
    printed = result.stdout
    assert "user:ann" in printed
    assert "1 check asked again: 1 loses access" in result.stderr
    assert printed.splitlines() == report.read_text().splitlines()


def test_output_includes_caveats(replay: Run, insight_node: InsightNode, tmp_path: Path) -> None:
    insight_node.present = True
    allow(insight_node, "user:ann")
    insight_node.replies[("", "document:plan#view@user:ann")] = CHECK_RESULT_ALLOWED
    file = write(tmp_path / "a.jsonl", "user:ann", "user:ann", masked=True, sampling_rate=0.01)
    with Path(file).open("a") as out:
        out.write('{"entity": "docu')
    insight_node.independent = (SCHEMA, "")
    output = replay(file, code=2).output
    assert "2 checks asked again: 1 line could not be read; access may change" in output
    assert "2 checks asked over the data of now" in output
    assert "2 checks asked without masked parts of the context" in output
    assert "The log has 2 of about 200 allowed checks" in output
    assert f"{file} ends within a record" in output


def test_damaged_lines_are_an_error_if_nothing_flips(replay: Run, insight_node: InsightNode, tmp_path: Path) -> None:
    allow(insight_node, "user:ann")
    file = write(tmp_path / "a.jsonl", "user:ann")
    with Path(file).open("a") as out:
        out.write("half a record\n")
    result = replay(file, code=2)
    assert f"{file}:2: is no JSON" in result.output
    assert "nobody gains" not in result.output
    assert f"not all could be read; {file}:2" in result.stderr


def test_of_many_flips_the_first_are_listed_and_all_counted(
    replay: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(summary, "MAX_LISTED", 20)
    file = write(tmp_path / "a.jsonl", *(f"user:{number % 1500}" for number in range(3000)))
    lines = tmp_path / "all.jsonl"
    result = json.loads(replay(file, "--output", "json", "--report", str(lines), code=1).stdout)
    (permission,) = result["permissions"]
    assert (permission["checks"], len(permission["listed"]), permission["not_listed"]) == (3000, 20, 2960)
    assert permission["listed"][0]["checks"] == 2
    assert len(lines.read_text().splitlines()) == 3000


def test_only_the_records_of_a_tenant_are_asked(replay: Run, insight_node: InsightNode, tmp_path: Path) -> None:
    files = [write(tmp_path / f"{tenant}.jsonl", "user:ann", tenant_id=tenant) for tenant in ("acme", "zoo")]
    assert "acme: user:ann" in replay(*files, code=1).output
    assert "1 check asked again" in replay(*files, "--tenant", "zoo", code=1).output
    assert insight_node.requests[-1].tenant_id == "zoo"
    assert "there are no records of this tenant, but of acme, zoo" in replay(*files, "--tenant", "x", code=2).stderr


def test_another_node_is_compared_with_the_one_of_the_log(
    run: Run, insight_nodes: Callable[[], InsightNode], tmp_path: Path
) -> None:
    first, second = insight_nodes(), insight_nodes()
    second.present = True
    second.replies = {("", "document:plan#view@user:ann"): CHECK_RESULT_ALLOWED}
    file = write(tmp_path / "a.jsonl", "user:ann", can="denied", schema_version="v1")
    nodes = ("--address", first.address, "--against", second.address)
    assert "1 gains access" in run("replay", file, *nodes).output
    assert second.requests[-1].decisions[0].schema_version == ""
    assert first.requests[-1].decisions[0].schema_version == "v1"
    run("context", "set", "other", "--address", second.address)
    assert run("replay", file, "--address", first.address, "--against", "other").exit_code == 1
    assert "there is no context 'othr'" in run("replay", file, "--against", "othr").stderr
    second.is_closed = True
    assert f"{second.address}: no right to insight" in run("replay", file, *nodes).stderr


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (["missing.jsonl"], "missing.jsonl: cannot read: No such file"),
        (["FILE", "--report", "flips.pdf"], "expected a name that ends in .html"),
        (["FILE", "--report", "FILE"], "which is read"),
        (["FILE", "--report", "/proc/x/flips.html"], "cannot write /proc/x/flips.html"),
        (["FILE", "--schema", "FILE"], "the schema is not valid"),
    ],
)
def test_usage_errors_are_reported_before_any_request(
    replay: Run, insight_node: InsightNode, tmp_path: Path, words: Sequence[str], message: str
) -> None:
    file = write(tmp_path / "a.jsonl", "user:ann")
    assert message in replay(*(file if word == "FILE" else word for word in words), code=2).stderr.replace("\n", " ")
    assert insight_node.requests == []


def test_an_unreachable_node_is_reported_immediately(run: Run, tmp_path: Path) -> None:
    file = write(tmp_path / "a.jsonl", "user:ann")
    result = run("replay", file, "--address", "127.0.0.1:1")
    assert result.exit_code == 2
    assert "127.0.0.1:1 cannot be reached" in result.stderr


def test_a_failed_subject_permission_call_is_read_but_not_judged(replay: Run, tmp_path: Path) -> None:
    file = write(tmp_path / "a.jsonl", "user:ann", can="unspecified", permission="", method="SubjectPermission")
    report = json.loads(replay(file, "--output", "json", code=2).stdout)
    assert (report["complete"], report["not_judged"], report["damaged_lines"]) == (False, 1, 0)
