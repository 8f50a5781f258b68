"""The API reference names every route, links without ambiguity, and has examples that a node accepts."""

from __future__ import annotations

import json
import re
from collections import Counter
from pathlib import Path

import pytest

from docs.generators import api_page
from ringward.auth.roles import REQUIREMENTS
from tests.support.rest import node_serving_all, own_fields

TEXT = api_page.api_page(json.loads(api_page.DOCUMENT.read_bytes()))


def test_every_route_is_named_with_its_role() -> None:
    for name, requirement in REQUIREMENTS.items():
        if requirement.role:
            assert f"{name[1:]}` · role `{requirement.role.value}`" in TEXT
        elif name.startswith("/ringward."):
            assert f"{name[1:]}` · no role" in TEXT
        elif not name.startswith(("/grpc.", "/console/")):
            assert name in TEXT


def test_no_two_headings_share_an_anchor() -> None:
    anchors = Counter(re.sub(r"[^\w -]", "", title.lower()) for title in re.findall(r"(?m)^#+ (.*)", TEXT))
    assert [anchor for anchor, count in anchors.items() if count > 1] == []


def test_shared_messages_are_linked_and_others_shown_in_place() -> None:
    assert "| `entity` | [Entity](#entity), required |" in TEXT
    assert "| `items[].permission` | string, required |" in TEXT
    assert "PermissionBulkCheckRequestItem" not in TEXT


def test_a_shared_request_stands_under_its_first_call_and_is_linked_from_others() -> None:
    sections = {section.partition("\n")[0]: section for section in TEXT.split("\n### ")}
    assert "\n#### PermissionBulkCheckRequest\n" in sections["POST permissions/bulk-check"]
    assert "The request is [PermissionBulkCheckRequest]" in sections["POST permissions/decide"]


def test_a_common_field_is_described_once_and_named_in_its_messages() -> None:
    assert TEXT.count("A version returned by a schema write; empty means the newest.") == 1
    assert "\nThe request also has these [common fields](#common-fields): `metadata.schema_version`." in TEXT
    assert "\nThe request has only these [common fields](#common-fields): `page_size`, `continuous_token`." in TEXT


def test_a_common_name_with_another_meaning_keeps_its_description() -> None:
    assert "| `page_size` | integer | How many ids to return at most. The default is 50" in TEXT


def test_values_without_descriptions_take_one_line() -> None:
    assert "\n`CHECK_RESULT_UNSPECIFIED`, `CHECK_RESULT_ALLOWED`, `CHECK_RESULT_DENIED`\n" in TEXT
    assert "\n- `PATHS_ALL`: Every path.\n" in TEXT


def test_the_index_links_to_every_call() -> None:
    index = TEXT.partition("## Conventions")[0]
    assert len(re.findall(r"\(#(?:post|get|patch|delete)-", index)) == len(re.findall(r"(?m)^### [A-Z]+ ", TEXT))


def test_a_linked_type_is_described_once() -> None:
    assert TEXT.count("One entity: its type and its id.") == 1


def test_fields_that_exclude_each_other_are_listed_once_below_their_table() -> None:
    assert TEXT.count("\n\nOnly one of `leaf.subjects`, `leaf.values` and `leaf.value` can be set.") == 1
    assert "set together with" not in TEXT


def test_check_refuses_a_stale_page_and_leaves_it(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(api_page, "PAGE", tmp_path / "api.md")
    monkeypatch.setattr("sys.argv", ["api_page", "--check"])
    api_page.PAGE.write_text("old", encoding="utf-8")
    with pytest.raises(SystemExit, match="make proto"):
        api_page.main()
    assert api_page.PAGE.read_text("utf-8") == "old"


@pytest.mark.extended
async def test_every_example_works_after_the_three_that_the_page_says_to_send_first(tmp_path: Path) -> None:
    examples = re.findall(r"`([A-Z]+) (\S+)`.*\n\n```json\n([^`]*)```", TEXT)
    first = [example for example in examples if example[1].endswith(("schemas/write", "data/write", "bundle/write"))]
    assert len(examples) == TEXT.count("```json")
    examples = [example for example in examples if example[1] != "/v1/cluster/drain"]  # it needs a cluster
    async with node_serving_all(tmp_path) as rest:
        for number, example in enumerate(examples):
            for method, template, text in [*first, example]:
                path = re.sub(r"{\w+}", f"t{number}", template)
                body = json.loads(text) | await own_fields(rest, path)
                async with rest.session.request(method, rest.url + path, json=body) as response:
                    assert response.status == 200, (path, await response.text())
