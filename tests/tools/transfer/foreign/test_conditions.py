"""Models with conditions are translated, or refused with the user's own line and word."""

from __future__ import annotations

import json
import re
from contextlib import suppress
from random import Random

import pytest

from ringward.model.errors import InvalidRequest
from ringward.schema.compiler import compile_schema
from ringward.tools.documents.documents import UnusableFile
from ringward.tools.transfer.files.condition_cells import parse_limited_item
from ringward.tools.transfer.foreign.openfga import translate_openfga
from ringward.tools.transfer.foreign.spicedb import translate_spicedb
from tests.support.seeds import seeded
from tests.tools.transfer.input_files import empty, file

__all__ = ("empty",)

ZED = """// vans
definition van {
  relation tows: van with light
  permission moves = tows +
    tows->moves
}
caveat light(kg list<int>) { kg[0] < 9 }
"""
FGA = """# vans
model
  schema 1.1
type van
  relations
    define tows: [van with light]
    define moves: ([van:*, van#tows] or moves from tows) but not tows
condition light(kg: list<int>) { kg[0] < 9 }
"""
JSON = """{"schema_version": "1.1", "type_definitions": [{"type": "van",
  "relations": {"tows": {"this": {}}, "moves": {"difference": {
    "base": {"union": {"child": [{"this": {}},
      {"tupleToUserset": {"tupleset": {"relation": "tows"}, "computedUserset": {"relation": "moves"}}}]}},
    "subtract": {"computedUserset": {"object": "", "relation": "tows"}}}}},
  "metadata": {"relations": {"tows": {"directly_related_user_types": [{"type": "van", "condition": "light"}]},
    "moves": {"directly_related_user_types": [{"type": "van", "wildcard": {}}, {"type": "van", "relation": "tows"}]}}}
  }], "conditions": {"light": {"name": "light", "expression": "kg[0] < 9",
    "parameters": {"kg": {"type_name": "TYPE_NAME_LIST", "generic_types": [{"type_name": "TYPE_NAME_INT"}]}}}}}
"""
MODELS = {"zed": (ZED, translate_spicedb), "fga": (FGA, translate_openfga), "json": (JSON, translate_openfga)}


def test_a_model_in_json_translates_like_its_text() -> None:
    response = json.dumps({"authorization_model": json.loads(JSON)}, indent="\t")
    assert translate_openfga(JSON, "m") == translate_openfga(response, "m") == translate_openfga(FGA, "m")


@pytest.mark.parametrize("model", MODELS)
def test_a_model_is_recognized_by_its_content(empty, run, model: str) -> None:
    text = MODELS[model][0]
    empty("import", "-", stdin=text)
    empty("import", file(text, "vans.txt"))
    assert "permission moves = holder.moves and light(stored)" in empty("schema", "read").stdout
    assert run("validate", "vans.txt").exit_code == 0


@pytest.mark.parametrize(
    ("model", "old", "new", "problem"),
    [
        ("zed", "tows->", "pulls->", "m:5: 'pulls'"),
        ("zed", "van with", "acme/car with", "m:3: 'acme/car'"),
        ("zed", "with light", "with heavy", "m:3: 'heavy' is not defined"),
        ("zed", "list<int>", "bytes", "m:7: caveat light: .*bytes"),
        ("zed", "list<int>", "map<duration>", "m:7: caveat light: .*map<duration>"),
        ("zed", "kg[0] < 9", "\n kg.isSubtreeOf(kg)", "m:8: caveat light: .*isSubtreeOf"),
        ("zed", "kg[0] < 9", "\n\n string(1.0) == '1'", "m:9: caveat light: string"),
        ("zed", "kg[0]", "duration('1s').getMilliseconds()", "m:7: caveat light: getMilliseconds"),
        ("zed", "kg[0] < 9", "[1].all(kg, kg > 0)", "'kg' hides a parameter"),
        ("zed", "kg[0] < 9", "false) || (true", "has no"),
        ("zed", "kg[0]", "context.data.kg", "'context' is not a parameter"),
        ("zed", "list<int>) { kg[0] < 9", "any, ip ipaddress) { ip == kg", "'ip' is supported only before"),
        ("fga", "moves from", "can-roll from", "m:7: no type of 'tows' has 'can-roll'"),
        ("fga", "van#tows", "van#can-pull", "m:7: 'can-pull'"),
        ("json", '"", "relation": "tows"', '"", "relation": "pulls"', "m:5: 'pulls'"),
        ("json", '"condition"', '"conditon"', "m:6: unexpected key 'conditon'"),
        ("json", '"wildcard": {}', '"wildcard": false', "m:7: expected an object"),
    ],
)
def test_errors_name_the_line_and_word(model: str, old: str, new: str, problem: str) -> None:
    text, translate = MODELS[model]
    with pytest.raises(UnusableFile, match=problem):
        translate(text.replace(old, new), "m")


def test_an_arrow_to_a_missing_name_is_a_warning_as_in_spicedb(empty) -> None:
    result = empty("import", file(ZED.replace("->moves", "->rolls"), "vans.zed"))
    assert "vans.zed:5: no type of 'tows' has 'rolls'" in result.stderr


@pytest.mark.parametrize("model", MODELS)
def test_a_carriage_return_ends_a_line(model: str) -> None:
    text, translate = MODELS[model]
    assert translate(text.replace("\n", "\r"), "m") == translate(text, "m")


def test_json_may_escape_a_character_as_a_surrogate_pair() -> None:
    assert "\U0001f690" in translate_openfga(JSON.replace("< 9", r"< size('\ud83d\ude90')"), "m").text


def test_only_parameters_are_replaced_in_an_expression() -> None:
    body = "p.size == '} size //' // it's }\n && size(size) == 1 && size[0] > duration('1s')"
    text = translate_spicedb(f"definition u {{}} caveat c(p map<any>, size list<duration>) {{ {body} }}", "m").text
    assert compile_schema(text).rules["c"].evaluate({"stored": "{}"}, {"p": {"size": "} size //"}, "size": ["1h"]})


def test_generated_names_are_valid_and_distinct(empty) -> None:
    long = "r" * 63
    schema = f"""
        definition a_b_c_with_a {{}}
        definition a_b {{ relation c: a with a  permission p = c->holder & c->holds & c->stored }}
        definition a {{
          relation b_c: a with a  relation {long}1: a with a  relation {long}2: a with a
          relation holder: a  permission holds = holder  permission stored = holder
        }}
        caveat a(stored bool) {{ stored }}"""
    empty("import", file(schema))
    empty("import", file(f'a_b:1#c@a:2[a:{{"stored": true}}]\na:2#holder@a:3\na:1#{long}1@a:2[a:{{"stored": true}}]\n'))
    for question, code in {"a_b:1#p@a:3": 0, "a_b:1#p@a:2": 1, f"a:1#{long}1@a:2": 0, f"a:1#{long}2@a:2": 1}.items():
        empty("check", question, code=code)


def mutated(text: str, random: Random) -> str:
    words = re.findall(r'"\w*"|\w+|\s+|.', text)
    at = random.randrange(len(words))
    words[at : at + random.randrange(3)] = random.choices([*words, "null", "[]", "'", "é"], k=random.randrange(3))
    return "".join(words)


@pytest.mark.parametrize("model", MODELS)
def test_damaged_input_is_read_or_refused(model: str, rounds) -> None:
    (text, translate), random = MODELS[model], seeded(model)
    for _ in rounds(500):
        with suppress(UnusableFile):
            compile_schema(translate(mutated(text, random), "m").text)
        with suppress(InvalidRequest):
            parse_limited_item(mutated('a:1#b@c:2[d:{"e": [1]}][expiration:2099-01-01T00:00:00Z]', random))
