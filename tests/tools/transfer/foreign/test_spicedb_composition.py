"""SpiceDB's imports and partials give the schema that one file would, in every command."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from ringward.schema.compiler import compile_schema
from ringward.schema.warnings import schema_warnings
from ringward.tools.documents.documents import SourceDocument, UnusableFile
from ringward.tools.transfer.foreign.openfga import translate_openfga
from ringward.tools.transfer.foreign.spicedb import translate_spicedb
from ringward.tools.transfer.import_log import ImportLog
from tests.support.seeds import seeded
from tests.tools.transfer.input_files import empty

__all__ = ("empty",)

FILES = {
    "root.zed": """use import
use partial
import "lib/sharing.zed"
definition memo {
  permission edit = owner
  ...shared// with its owner
}
import './lib//base.zed';
partial owned { relation owner: user; }
""",
    "lib/sharing.zed": """use import; use partial; use expiration
import "base.zed"
partial shared {
  ...owned
  relation guest: user with small and expiration
  permission view = guest + edit
}
partial unused { relation other: a/b; permission every = other.all(x); }
""",
    "lib/base.zed": "definition user {}\ncaveat small(n int) { n < 5 }\n",
    "base.zed": "definition decoy {}",
}
FLAT = """definition user {}
caveat small(n int) { n < 5 }
definition memo {
  permission edit = owner
  relation owner: user
  relation guest: user with small and expiration
  permission view = guest + edit
}"""
DATA = """
relationships: |
  memo:1#guest@user:kim[small][expiration:2099-01-01T00:00:00Z]
assertions:
  assertTrue: ['memo:1#view@user:kim with {"n": 1}']
  assertFalse: ['memo:1#view@user:kim with {"n": 9}']
"""


@pytest.fixture(autouse=True)
def _folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def save(files, folder=".", **options):
    for name, text in files.items():
        Path(folder, name).parent.mkdir(parents=True, exist_ok=True)
        Path(folder, name).write_text(text, **options)


def refusal(root):
    with pytest.raises(UnusableFile) as caught:
        translate_spicedb(root, "root")
    return str(caught.value)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_files_translate_like_their_flat_schema(encoding):
    save(FILES, encoding=encoding, newline="\r\n")
    assert translate_spicedb(FILES["root.zed"], "root.zed") == translate_spicedb(FLAT, "")


@pytest.mark.parametrize(
    ("source", "text"),
    [
        ("app/main.zed", FILES["root.zed"]),
        ("app/main.txt", 'partial p {}\nimport "root.zed"'),
        ("store.yaml", f"schemaFile: app/root.zed{DATA}"),
        ("app/store.yaml", f'schema: |\n  // all\n  import "root.zed"{DATA}'),
        ("app/store.yaml", f'schema: "use import\\nimport \\"root.zed\\""{DATA}'),
        ("-", 'use import\nimport "app/root.zed"'),
        ("-", f'schema: import "app/root.zed"{DATA}'),
    ],
    ids=["root", "no-suffix", "schemaFile", "inline", "quoted", "stdin", "stdin-store"],
)
def test_every_command_follows_imports(empty, run, source, text):
    save(FILES, "app")
    save({source: text, "flat.zed": FLAT})
    empty("import", source, stdin=text)
    assert translate_spicedb(FLAT, "").text.strip() in empty("schema", "read").stdout
    assert empty("schema", "diff", source, stdin=text).stdout == empty("schema", "diff", "flat.zed").stdout
    assert "memo" in run("schema", "types", source, "--language", "go", stdin=text).stdout
    result = run("validate", source, stdin=text)
    assert result.exit_code == 0, result.output
    assert ("2 of 2 assertions hold" in result.output) == (DATA in text)


@pytest.mark.parametrize("changed", ["", "root.zed", "lib/base.zed"])
def test_an_import_resumes_only_if_no_schema_file_has_changed(empty, monkeypatch, changed):
    save({**FILES, "store.yaml": f"schemaFile: root.zed{DATA}"})
    monkeypatch.setattr(ImportLog, "finish", ImportLog.save)  # as if interrupted after the last row
    empty("import", "store.yaml")
    if changed:
        save({changed: f"{FILES[changed]}// edited"})
    assert ("going on behind" in empty("import", "store.yaml").output) == (not changed)


@pytest.mark.parametrize(
    ("root", "other", "problem"),
    [
        ("", 'import "root"', "a:1: import 'root': the imports form a cycle: root -> a -> root"),
        ("", 'import "./a"', "a:1: .* cycle: a -> a"),
        ('import "gone"', "", "root:2: import 'gone': gone: cannot read"),
        ('import "x/../a"', "", "root:2: .* without '..'"),
        ('import "/a"', "", "root:2: .* must be a relative path"),
        ('import ""', "", "root:2: .* relative path"),
        ("import other", "", "root:2: expected a path in quotes, got 'other'"),
        ('import "a', "", "root:2: expected a path in quotes"),
        ("", "partial p {}", "root: the schema has only partials"),
        ("", "partial p {\nrelation r d }", "a:2: expected ':'"),
        ("definition d {}", "\ncaveat c(n int) { m }", "a:2: caveat c: "),
        ("definition d {}", "definition d {}", "root:2: 'd' is already defined at a:1"),
        ("definition d {}", "partial d {}", "root:2: 'd' is already defined at a:1"),
        ("partial p {}", "partial p {}", "root:2: 'p' is already defined at a:1"),
        ("caveat c(n bool) { n }", "caveat c(n bool) { n }", "root:2: 'c' is already defined at a:1"),
        ("definition d { ...e }", "definition e {}", "root:2: there is no partial 'e'"),
        ("definition d {}", "partial p { ...q }", "a:1: there is no partial 'q'"),
        ("partial r { ...p }", "partial p { ...q } partial q { ...r }", "a:1: .* cycle: p -> q -> r -> p"),
        ("definition d { ...p\nrelation r: d }", "partial p { relation r: d }", "root:3: 'r' .* a:1 .*root:2"),
        ("definition d { ...p\n...p }", "partial p { relation r: d }", "a:1: 'r' .*root:3.* a:1 .*root:2"),
        ("definition d { ...p }", "partial p { permission v = r }", r"a:1: 'r': .* \(included at root:2\)"),
        ("definition d { ...p\nrelation s: e }", "partial p { relation r: d }", "root:3: 'e'"),
        ("definition d { ...p; relation self: d }", "use self partial p { permission v = self }", "a:1: 'self'"),
    ],
)
def test_errors_name_file_and_line(root, other, problem):
    save({"a": other})
    assert re.match(problem, refusal(f'import "a"\n{root}'))


def test_a_warning_names_the_partial_and_its_use():
    save({"a": "partial p {\npermission v = r->x }"})
    translated = translate_spicedb('import "a" definition d { relation r: d; ...p }', "root")
    assert translated.warnings == ["a:2: no type of 'r' has 'x', so this arrow never holds (included at root:1)"]


def test_a_missing_file_is_not_taken_from_the_working_folder():
    save({"lib/a": 'import "b"', "b": "definition decoy {}"})
    assert refusal('import "lib/a"').startswith("lib/a:1: import 'b': lib/b: cannot read")


def test_imports_of_a_web_document_are_paths_below_its_address():
    site = {"http://localhost/s/lib/a%231": 'import "./b"', "http://localhost/s/lib/b": "definition d {}"}
    translated = translate_spicedb(
        'import "lib/a#1" import "lib/b"', "http://localhost/s/root", read=lambda at: SourceDocument(at, site[at])
    )
    assert translated.text == "entity d {\n}\n"


def test_import_and_partial_remain_ordinary_names():
    text = "definition import {} definition partial { relation import: import permission partial = import }"
    assert "relation import @import\n  permission partial = import" in translate_spicedb(text, "").text


@pytest.mark.slow
def test_imports_are_bounded():
    save({f"deep{n}": f'import "deep{n + 1}"' for n in range(101)} | {f"wide{n}": "" for n in range(1001)})
    save(dict.fromkeys("ab", " " * (5 << 20)))
    assert "deeper than 100" in refusal('import "deep0"')
    assert "more than 1000 files" in refusal("\n".join(f'import "wide{n}"' for n in range(1001)))
    assert "larger than 8 MiB" in refusal('import "a" import "b"')


def test_expansion_is_bounded():
    doubling = "definition d { ...p0 }" + "".join(f"partial p{n} {{ ...p{n + 1} ...p{n + 1} }}" for n in range(2000))
    assert translate_spicedb(doubling + "partial p2000 {}", "").text == "entity d {\n}\n"
    assert "already defined" in refusal(doubling + "partial p2000 { relation r: d }")
    wide = "".join(f"partial p{n} {{ ...big }}" for n in range(1000))
    assert "more than 2 MiB" in refusal(f"{wide} partial big {{ permission v = {'r + ' * 1000} r }}")


@pytest.mark.extended
def test_a_damaged_file_is_translated_or_refused_with_a_place():
    random = seeded(1)
    for _ in range(200):
        name = random.choice(list(FILES))
        pieces = re.findall(r"\w+|\.\.\.|\W", FILES[name])
        pieces[random.randrange(len(pieces))] = random.choice([*pieces, "", "\0"])
        save(files := {**FILES, name: "".join(pieces)})
        try:
            outcome = translate_spicedb(files["root.zed"], "root.zed").text
        except UnusableFile as error:
            outcome = str(error)
        assert re.match(r"entity |[\w/]+\.zed:", outcome), files


@pytest.mark.parametrize(
    ("translate", "operators", "start", "end"),
    [
        (translate_spicedb, ["+", "&", "-", "+ r &", "& r +"], "definition d { relation r: d permission p = ", "}"),
        (translate_openfga, ["or", "and", "but not"], "model schema 1.1 type d define r: [d] define p: ", ""),
    ],
)
def test_translations_never_get_the_warning_about_precedence(translate, operators, start, end):
    random = seeded(2)

    def expression(depth):
        if not depth or random.random() < 0.2:
            return "r"
        operands = [expression(depth - 1) for _ in range(random.randint(1, 3))]
        return "(" + f" {random.choice(operators)} ".join(operands) + ")"

    for _ in range(150):
        text = translate(start + expression(3) + end, "").text
        assert not list(schema_warnings(compile_schema(text))), text
