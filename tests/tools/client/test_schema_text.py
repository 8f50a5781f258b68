from __future__ import annotations

import pytest

from ringward.api.convert_schema import schema_to_proto
from ringward.schema.compiler import compile_schema
from ringward.tools.client.schema_text import print_definition

MEMBERS = """
entity user {}
entity group { relation member @user @group#member }
entity document {
  relation owner @user
  relation group @group @group#member
  attribute tags string[]
  attribute size integer
  attribute public boolean
  permission view = %s
}
rule tagged(tags string[], size integer) { %s }
"""

REWRITES = (
    "owner or group.member or public",
    "owner or (group.member and public)",
    "((owner or group.member or public) and tagged(tags, size)) not group",
    "owner not group not (public and owner)",
)

BODIES = (
    "size > -3 || size < 5 && size != 1",
    "(size > 3 || size < 5) && !(size in [1, 2, -3])",
    "size < 0 ? size == -1 : size - (2 - 1) - 3 == 0",
    "-(size + 1) * 3 % 2 == (size + 1) / 2",
    "tags.exists(t, t == 'it\\'s \"x\"\\n') && tags.all(t, t.startsWith('a'))",
    "tags.filter(t, t != 'a').size() > 0 && tags.exists_one(t, t == 'a')",
    "tags.map(t, t + 'b')[0] == 'ab' && tags.map(t, t != 'x', t + 'b')[0] == 'ab'",
    "has(context.data.day) && {'a': 1.5}['a'] < 2.5e30 && context.data['key'] == null",
)


def text_of(schema: str) -> str:
    return print_definition(schema_to_proto(compile_schema(schema)))


@pytest.mark.parametrize("rewrite", REWRITES)
def test_a_permission_reads_as_it_was_written(rewrite: str) -> None:
    assert f"  permission view = {rewrite}\n" in text_of(MEMBERS % (rewrite, "size > 3"))


@pytest.mark.parametrize("body", BODIES)
def test_a_rule_reads_as_it_was_written(body: str) -> None:
    text = text_of(MEMBERS % ("owner", body))
    assert text_of(text) == text
    assert f"  {body.replace('2.5e30', '2.5e+30')}\n" in text


def test_names_are_in_order_and_sections_set_apart() -> None:
    document = "entity document {\n  relation group @group @group#member\n  relation owner @user\n\n  attribute public"
    assert text_of(MEMBERS % ("owner", "size > 3")).startswith(document)
