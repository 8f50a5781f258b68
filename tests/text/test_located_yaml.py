"""YAML with lines: values, places, and what is refused."""

from __future__ import annotations

import pytest

from ringward.model.errors import InvalidRequest
from ringward.text import located_yaml
from ringward.text.located_yaml import YamlList, YamlMap, YamlScalar, plain, read_yaml


def test_values_carry_their_text_and_line() -> None:
    root = read_yaml("a: 1\nb:\n  - 0x10\n  - 'x'\n", name="f")

    assert isinstance(root, YamlMap)
    assert root.lines == {"a": 1, "b": 2}
    assert root.entries["a"] == YamlScalar("1", 1, 1)
    assert isinstance(root.entries["b"], YamlList)
    assert root.entries["b"].items == (YamlScalar("0x10", 16, 3), YamlScalar("x", "x", 4))
    assert plain(root) == {"a": 1, "b": [16, "x"]}


def test_an_empty_document_is_null() -> None:
    assert read_yaml("# only a comment\n", name="f") == YamlScalar("", None, 1)


def test_a_date_stays_the_text_it_was() -> None:
    assert plain(read_yaml("on: 2024-05-06", name="f")) == {"on": "2024-05-06"}


def test_anchors_are_followed() -> None:
    assert plain(read_yaml("a: &x [1]\nb: *x\n", name="f")) == {"a": [1], "b": [1]}


def test_explicit_keys_override_merged_keys() -> None:
    text = "x: &x {a: 1, b: 1}\ny: &y {b: 2, c: 2}\nz:\n  a: 3\n  <<: [*x, *y]\nw: {<<: *x}\n'<<': text\n"
    root = read_yaml(text, name="f")

    assert isinstance(root, YamlMap)
    assert plain(root.entries["z"]) == {"a": 3, "b": 1, "c": 2}
    assert plain(root.entries["w"]) == {"a": 1, "b": 1}
    assert plain(root.entries["<<"]) == "text"


def test_alias_expansion_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(located_yaml, "_MAX_VALUES", 1000)
    levels = [f"a{level}: &a{level} [{', '.join([f'*a{level - 1}'] * 10)}]" for level in range(1, 9)]

    assert read_yaml("\n".join(["a0: &a0 x", *levels[:2]]), name="f")
    with pytest.raises(InvalidRequest, match="more than 1000 values"):
        read_yaml("\n".join(["a0: &a0 x", *levels]), name="f")


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ("a: [1\nb: 2", "f:2: not valid YAML"),
        ("a: 1\nb: 2\na: 3", "f:3: 'a' is given twice"),
        ("a: &x\n  - *x\n", "f:1: a value contains itself"),
        ("a:\n  <<: 3\n", "f:2: only maps can be merged"),
        ("? [1, 2]\n: 3", "f:1: a key must be a word"),
        ("a: 1\n---\nb: 2", "not valid YAML"),
        ("a: !!python/object:os.system x", "f:1: cannot read 'x'"),
        ("a: 2024-13-45", "f:1: cannot read '2024-13-45'"),
        ("a: \x07", "not valid YAML"),
        ("a:\n\tb: 1", "f:2: not valid YAML: found character .*cannot start any token"),
        ("a:\u00a0\n  b: 1", "f:2: not valid YAML: mapping values are not allowed"),
        ("```yaml\na: 1\n```", "f:1: not valid YAML: found character .*cannot start any token"),
    ],
)
def test_errors_include_the_line(text: str, complaint: str) -> None:
    with pytest.raises(InvalidRequest, match=complaint):
        read_yaml(text, name="f")


@pytest.mark.parametrize("character", ["\0", "\x1a"])
def test_a_control_character_is_refused_with_its_line(character: str) -> None:
    with pytest.raises(InvalidRequest, match=rf"^f:3: not valid YAML: .* U\+{ord(character):04X}$"):
        read_yaml(f"a: ü\nb: 2\nc: x{character}\n", name="f")


@pytest.mark.parametrize(("opening", "closing"), [("[", "]"), ("{a: ", "}"), ("- ", "")])
def test_400_levels_are_the_limit(opening: str, closing: str) -> None:
    assert plain(read_yaml(f"{opening * 400}1{closing * 400}", name="f"))
    with pytest.raises(InvalidRequest, match="f:1: nested deeper than 400 levels"):
        read_yaml(f"{opening * 401}1{closing * 401}", name="f")


def test_the_depth_of_an_alias_counts() -> None:
    text = "- &a0 []\n" + "".join(f"- &a{n + 1} [*a{n}, []]\n" for n in range(500))

    with pytest.raises(InvalidRequest, match="f:400: nested deeper"):
        read_yaml(text, name="f")


def test_keys_do_not_count_as_values(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(located_yaml, "_MAX_VALUES", 7)

    assert read_yaml("{a: &x {b: 1, c: 2}, d: *x}", name="f")
    with pytest.raises(InvalidRequest, match="more than 7 values"):
        read_yaml("{a: &x {b: 1, c: 2}, d: *x, e: 3}", name="f")


@pytest.mark.parametrize("number", ["9" * 5000, "0x" + "f" * 5000, "1" + ":1" * 400 + ".0"], ids=["10", "16", "60"])
def test_a_huge_number_is_refused_unless_quoted(number: str) -> None:
    assert plain(read_yaml(f"'{number}'", name="f")) == number
    with pytest.raises(InvalidRequest, match=r"^f:1: .{,300}$"):
        read_yaml(number, name="f")
