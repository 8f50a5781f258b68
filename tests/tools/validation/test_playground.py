"""The playground: what it reports for a file, and how its process is bounded."""

from __future__ import annotations

import asyncio
import json

import pytest

from ringward.api.rpc import playground as service_module
from ringward.api.rpc.playground import PlaygroundService
from ringward.cluster.task_group import kept_running
from ringward.model.errors import LimitExceeded, NotServed
from ringward.proto.ringward.v1.playground_pb2 import PlaygroundRequest
from ringward.tools.validation import playground
from ringward.tools.validation.playground import run_file
from tests.support.eventually import wait_until
from tests.support.patience import NEVER_S

FILE = """schema: |
  entity user {}
  entity doc { relation owner @user }
relationships:
  - doc:a#owner@user:ann
scenarios:
  - name: moved
    changes: [{delete: ["doc:a"], write: ["doc:b#owner@user:ann"]}]
    entity_filters: [{entity_type: doc, subject: "user:ann", assertions: {owner: [b, c]}}]
  - name: with context
    checks:
      - {entity: "doc:a", subject: "user:ben", context: {tuples: ["doc:a#owner@user:ben"]}, assertions: {owner: true}}
    subject_filters: [{entity: "doc:a", subject_reference: user, assertions: {ownr: [ann]}}]
"""
REQUEST = PlaygroundRequest(file=FILE)


async def test_each_assertion_has_its_line_and_its_result():
    results = (await run_file(REQUEST)).assertions
    assert [(one.line, one.passed) for one in results] == [(8, True), (9, False), (12, True), (13, False)]
    assert (results[1].expected, results[1].actual, results[1].ids) == ("[b, c]", "[b]", ["c", "b"])
    assert results[2].context == "doc:a#owner@user:ben"
    assert "'ownr'" in results[3].actual


@pytest.mark.parametrize(
    ("number", "id_", "entity", "facts"),
    [(2, "", "doc:c", 0), (2, "a", "doc:a", 0), (2, "b", "doc:b", 1), (3, "", "doc:a", 1)],
)
async def test_an_explanation_sees_the_changes_and_the_context_of_its_assertion(number, id_, entity, facts):
    found = (await run_file(PlaygroundRequest(file=FILE, explain=number, explain_id=id_))).explained
    assert (found.error, found.entity, len(found.explanation.evidence)) == ("", entity, facts)


async def test_all_errors_of_the_schema_are_returned():
    response = await run_file(PlaygroundRequest(file=FILE.replace("@user }", "@usr @grp }")))
    assert [each.message for each in response.faults] == ["entity `usr` is not defined", "entity `grp` is not defined"]


async def test_errors_have_their_lines():
    assert (await run_file(PlaygroundRequest(file=FILE.replace("@user }", "@usr }")))).fault.line == 2
    (problem,) = (await run_file(PlaygroundRequest(file=FILE.replace("- doc:a#owner", "- doc:a#boss")))).problems
    assert (problem.line, "doc:a#boss" in problem.message) == (5, True)


@pytest.mark.parametrize("value", ["!!bool maybe", "!!timestamp x", '!!int ""', "[" * 2000 + "]" * 2000], ids=range(4))
async def test_odd_yaml_is_a_problem_of_the_file(value):
    assert (await run_file(PlaygroundRequest(file=f"schema: {value}"))).problems[0].line == 1


@pytest.mark.parametrize(("text", "passes"), [("depth: %d, context: {", True), ("context: {data: {n: %d}, ", False)])
async def test_a_huge_number_gets_a_result(text, passes):
    response = await run_file(PlaygroundRequest(file=FILE.replace("context: {", text % 10**400), explain=3))
    assert response.assertions[2].passed is passes


async def test_mistakes_that_would_pass_unnoticed_are_named():
    file = FILE.replace('"user:ben", context: {', '"usr:ben", context: {data: {a: [no, "no", 17:30, 0.5, true]}, ')
    assert [one.message.split(";")[0] for one in (await run_file(PlaygroundRequest(file=file))).warnings] == [
        "YAML reads no as false",
        "YAML reads 17:30 as 1050",
        "an assertion has a subject of the type 'usr', which is not in the schema",
    ]
    (problem,) = (await run_file(PlaygroundRequest(file=FILE + "  - assertions: {owner: false}"))).problems
    assert (problem.line, "would not run" in problem.message) == (14, True)


async def test_a_schema_is_never_read_from_a_file_or_an_address(tmp_path, monkeypatch):
    (tmp_path / "schema.perm").write_text("entity user {}")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("ringward.tools.documents.documents._fetch", pytest.fail)
    for place in ("schema.perm", str(tmp_path / "schema.perm"), "http://localhost/schema.perm"):
        assert (await run_file(PlaygroundRequest(file=f"schema: {json.dumps(place)}"))).fault.line == 1


async def test_too_many_assertions_are_refused(monkeypatch):
    monkeypatch.setattr(playground, "MAX_ASSERTIONS", 3)
    assert "4 assertions, more than 3" in (await run_file(REQUEST)).problems[0].message


async def test_calls_are_refused_without_the_console_and_beyond_the_limits():
    with pytest.raises(NotServed, match=r"server\.http\.console"):
        await PlaygroundService(is_enabled=False).validate(REQUEST)
    service = PlaygroundService(is_enabled=True)
    with pytest.raises(LimitExceeded, match="more than 262144"):
        await service.validate(PlaygroundRequest(file=" " * 300_000))
    async with kept_running(*[lambda: service.validate(REQUEST)] * 8):
        await asyncio.sleep(0)
        with pytest.raises(LimitExceeded, match="busy"):
            await service.validate(REQUEST)


@pytest.fixture
def processes(monkeypatch):
    started, worker = [], service_module._PlaygroundWorker
    monkeypatch.setattr(service_module, "_PlaygroundWorker", lambda *parts: started.append(parts[0]) or worker(*parts))
    return started


@pytest.fixture
async def service(monkeypatch, processes):
    monkeypatch.setattr(service_module, "TIME_LIMIT_S", NEVER_S)
    monkeypatch.setattr(service_module, "_ABANDONED_S", NEVER_S)
    service = PlaygroundService(is_enabled=True)
    serving = asyncio.create_task(service.serve())
    yield service
    serving.cancel()
    await asyncio.wait([serving])
    assert all(one.returncode is not None for one in processes)


@pytest.mark.slow
async def test_one_process_answers_each_caller_and_keeps_nothing(service, processes, monkeypatch):
    leaving = asyncio.create_task(service.validate(REQUEST))
    await wait_until(lambda: processes)
    leaving.cancel()
    without_rows = FILE.replace("  - doc:a#owner@user:ann", "").replace("ownr", "owner")
    assert (await service.validate(PlaygroundRequest(file=without_rows))).assertions[3].actual == "[]"
    monkeypatch.setattr(service_module, "_IDLE_S", 0)
    assert await service.validate(REQUEST) == await run_file(REQUEST)
    (process,) = processes
    await wait_until(lambda: process.returncode is not None)


@pytest.mark.extended
async def test_a_long_job_whose_caller_has_left_is_ended(service, processes, monkeypatch):
    monkeypatch.setattr(service_module, "_ABANDONED_S", 0)
    leaving = asyncio.create_task(service.validate(PlaygroundRequest(file=FILE + "  - at: 2030-01-01T00:00Z\n" * 5000)))
    await wait_until(lambda: processes)
    leaving.cancel()
    assert len((await service.validate(REQUEST)).assertions) == 4
    assert [one.returncode for one in processes] == [-9, None]


@pytest.mark.extended
async def test_a_file_that_needs_too_much_time_or_memory_ends_only_its_process(service, monkeypatch):
    # Within the limits of YAML: its characters take four bytes each, and each row makes a copy.
    text = "\N{KEY}" + "x" * 200_000
    anchors = f"schema: entity user {{ attribute a string }}\nattributes: [&a 'user:1$a|string:{text}'{', *a' * 1200}]"
    with monkeypatch.context() as patch:
        patch.setattr(service_module, "TIME_LIMIT_S", 0.01)
        with pytest.raises(LimitExceeded, match=r"more than 0\.01 s"):
            await service.validate(PlaygroundRequest(file=anchors))
    with pytest.raises(LimitExceeded, match="memory"):
        await service.validate(PlaygroundRequest(file=anchors))
    assert len((await service.validate(REQUEST)).assertions) == 4


async def test_contextual_facts_outside_the_schema_fail_their_assertions():
    file = """
schema: "entity user { relation banned @user }"
scenarios:
  - checks:
    - {entity: "user:a", subject: "user:a", context: {tuples: ["user:a#baned@user:a"]}, assertions: &no {banned: false}}
    - {entity: "user:a", subject: "user:a", context: {attributes: ["user:a$locked|boolean:true"]}, assertions: *no}
"""
    first, second = (await run_file(PlaygroundRequest(file=file))).assertions
    assert (first.passed, second.passed) == (False, False)
    assert "user:a#baned@user:a does not fit the schema" in first.actual
    assert "user:a$locked does not fit the schema" in second.actual


LINK = "album:a#link@link:x"
START, END = "2020-06-01T00:00:00Z", "2020-07-01T00:00:00Z"
LINKS = """
entity user {}
entity link { relation bearer @user }
entity album { relation link @link; permission view = link.bearer }
"""


async def explain_link(times=f"from {START} until {END}", **scenario):
    """The explanation of a check that brings the link; it must agree with the result."""
    context = {"tuples": ["link:x#bearer@user:ben"]}
    scenario["checks"] = [
        {"entity": "album:a", "subject": "user:ben", "context": context, "assertions": {"view": True}}
    ]
    file = json.dumps({"schema": LINKS, "relationships": [f"{LINK} {times}"], "scenarios": [scenario]})
    response = await run_file(PlaygroundRequest(file=file, explain=len(scenario.get("changes", ())) + 1))
    assert (response.problems, response.explained.error) == ([], "")
    assert response.explained.explanation.text.startswith("ALLOWED" if response.assertions[-1].passed else "DENIED")
    return response.explained


@pytest.mark.parametrize(
    ("at", "line"),
    [
        ("1960-01-01T00:00:00Z", f"Starts: {LINK} on 1 Jun 2020"),
        ("2020-05-31T23:59:59Z", f"Starts: {LINK} on 1 Jun 2020 00:00 UTC until 1 Jul 2020"),
        (START, "Access: ends on 1 Jul 2020"),
        ("2020-06-30T23:59:59.500Z", "Access: ends on 1 Jul 2020"),
        (END, f"Expired: {LINK} on 1 Jul 2020"),
        ("2999-12-31T23:59:59Z", f"Expired: {LINK} on 1 Jul 2020"),
    ],
)
async def test_an_explanation_has_the_starts_and_ends_as_of_its_scenario(at, line):
    explanation = (await explain_link(at=at)).explanation
    assert line in explanation.text
    assert explanation.at.ToJsonString() == at


@pytest.mark.parametrize("times", [f"until {END}", "until 1970-01-01T00:01Z", "from 9999-01-01T00:00Z"])
async def test_a_link_that_does_not_hold_now_comes_with_its_whole_path(times):
    explained = await explain_link(times)
    assert [one.tuple.relation for one in explained.explanation.events] == ["link"]
    assert {one.tuple.relation for one in explained.restored} == {"link", "bearer"}


@pytest.mark.parametrize("at", ["0001-01-01T00:00Z", "1970-01-01T00:00Z", "9999-12-31T23:59:59Z"])
async def test_the_first_and_last_times_keep_their_verdicts(at):
    starting, ending = [await explain_link(f"{word} 1970-01-01T00:00Z", at=at) for word in ("from", "until")]
    assert starting.explanation.can != ending.explanation.can


@pytest.mark.parametrize(("times", "starts"), [(f"from {START}", [START]), (f"until {END}", [])])
async def test_evidence_has_a_start_only_if_the_file_gives_one(times, starts):
    evidence = (await explain_link(times, at="2020-06-15T00:00Z")).explanation.evidence
    assert [one.since.ToJsonString() for one in evidence if one.HasField("since")] == starts


@pytest.mark.parametrize(
    ("at", "change", "line"),
    [
        (START, {"delete": [LINK]}, "Revoked:"),
        (START, {"require": [LINK]}, "Access: ends"),
        (START, {"forbid": [LINK], "delete": [LINK]}, "Access: ends"),
        ("2020-01-01T00:00Z", {"forbid": [LINK], "write": [LINK]}, "ALLOWED"),
        ("2020-01-01T00:00Z", {"require": [LINK], "write": [LINK]}, "Starts:"),
        (END, {"write": [LINK]}, "ALLOWED"),
    ],
)
async def test_an_explanation_sees_only_the_changes_that_were_applied(at, change, line):
    assert line in (await explain_link(at=at, changes=[change])).explanation.text
