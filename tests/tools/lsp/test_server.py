"""``ringward lsp`` as a process, used by pygls's client and by Neovim."""

import json
import os
import re
import subprocess
import sys
from pathlib import Path
from urllib.parse import unquote

import pytest
from click.testing import CliRunner
from lsprotocol import types
from pygls.lsp.client import LanguageClient

from ringward.cli.main import main
from ringward.version import install_command
from tests.support.eventually import wait_until
from tests.support.patience import PATIENCE_S

CORE = "// A person.\r\n/*😀*/ entity user {}\r\n"
TEAM = "entity team {\n/*😀\u2028*/ relation member @user\n}\n"


class Editor(LanguageClient):
    def __init__(self):
        super().__init__("test", "1")
        self.diagnostics = {}
        self.by_path = {}  # as an editor shows them

        @self.feature(types.TEXT_DOCUMENT_PUBLISH_DIAGNOSTICS)
        def record(params):
            self.diagnostics[params.uri] = self.by_path[unquote(params.uri)] = params.diagnostics

    def open(self, uri, text):
        self.text_document_did_open(types.DidOpenTextDocumentParams(types.TextDocumentItem(uri, "perm", 0, text)))
        return types.TextDocumentIdentifier(uri)

    def change(self, uri, text):
        changes = [types.TextDocumentContentChangeWholeDocument(text)]
        document = types.VersionedTextDocumentIdentifier(1, uri)
        self.text_document_did_change(types.DidChangeTextDocumentParams(document, changes))

    async def shows(self, uri, *ranges):
        await wait_until(
            lambda: uri in self.diagnostics and tuple(str(d.range) for d in self.diagnostics[uri]) == ranges
        )
        return self.diagnostics[uri]

    async def labels(self, document, *position):
        items = await self.text_document_completion_async(types.CompletionParams(document, types.Position(*position)))
        return sorted(item.label for item in items)


@pytest.fixture
async def editor():
    client = Editor()
    await client.start_io(sys.executable, "-m", "ringward", "lsp", "--stdio")
    await client.initialize_async(types.InitializeParams(types.ClientCapabilities()))
    client.initialized(types.InitializedParams())
    yield client
    await client.shutdown_async(None)
    client.exit(None)
    code, errors = await client._server.wait(), await client._server.stderr.read()
    await client.stop()
    assert (code, errors) == (0, b"")


@pytest.fixture
def files(tmp_path):
    core, team = tmp_path / "schema/core.perm", tmp_path / "schema/équipe a/team.perm"
    team.parent.mkdir(parents=True)
    core.write_bytes(CORE.encode("utf-16"))
    team.write_bytes(TEAM.encode())
    return core, team


@pytest.mark.slow
async def test_diagnostics_follow_buffers_and_the_disk(editor, files):
    core, team = (path.as_uri() for path in files)
    document = editor.open(core, CORE.replace("user", "users"))
    [error] = await editor.shows(team, "1:25-1:29")
    assert "did you mean 'users'" in error.message
    editor.change(core, CORE + "extend entity team {\r\n  action a = member or member and member\r\n}")
    await editor.shows(team)
    [warning] = await editor.shows(core, "3:2-3:40")
    assert (error.severity, warning.severity) == (1, 2)
    files[1].write_text("entity {")
    await editor.shows(team, "0:7-0:8")
    editor.text_document_did_close(types.DidCloseTextDocumentParams(document))
    await editor.shows(team)


@pytest.mark.slow
async def test_navigation_crosses_files_while_one_is_half_typed(editor, files):
    document = editor.open(files[1].as_uri(), TEAM + "entity doc { relation r @")
    assert await editor.labels(document, 3, 25) == await editor.labels(document, 99, 0) == ["doc", "team", "user"]
    [found] = await editor.text_document_definition_async(types.DefinitionParams(document, types.Position(1, 25)))
    assert (found.uri, str(found.range)) == (files[0].as_uri(), "1:14-1:18")
    hover = await editor.text_document_hover_async(types.HoverParams(document, types.Position(1, 29)))
    assert hover.contents.value == "```perm\n// A person.\n// 😀\nentity user {}\n```"
    assert await editor.text_document_hover_async(types.HoverParams(document, types.Position(1, 24))) is None


@pytest.mark.extended
async def test_an_error_stays_when_its_file_is_opened_under_another_spelling(editor, tmp_path):
    paths = [tmp_path / f"josé/Dropbox (Team)/schema/{number}.perm" for number in range(8)]
    paths[0].parent.mkdir(parents=True)
    for path in paths:
        path.write_text(f"entity e{path.stem} {{ relation r @a @b }}")
    uris = [path.as_uri().replace("%C3%A9", "%c3%a9").replace("%28", "(").replace("%29", ")") for path in paths]
    editor.open(uris[0], paths[0].read_text())
    await editor.shows(paths[-1].as_uri(), "0:24-0:25", "0:27-0:28")
    for uri, path in zip(uris[1:], paths[1:], strict=True):
        editor.open(uri, path.read_text())
    for uri, path in zip(uris[1:], paths[1:], strict=True):
        await editor.shows(uri, "0:24-0:25", "0:27-0:28")
        await editor.shows(path.as_uri())
    assert [len(each) for each in editor.by_path.values()] == [2] * len(paths)
    editor.text_document_did_close(types.DidCloseTextDocumentParams(types.TextDocumentIdentifier(uris[1])))
    editor.change(paths[0].as_uri(), "entity a {}")
    await editor.shows(uris[1], "0:27-0:28")


@pytest.mark.extended
async def test_references_and_the_outline_count_utf_16_units(editor, files):
    text = TEAM + "extend entity team { /*😀*/ action a = member or @user.member // member\n}\nrule r() { true }"
    document = editor.open(files[1].as_uri(), text)

    async def references(*position, with_declaration):
        request = types.ReferenceParams(types.ReferenceContext(with_declaration), document, types.Position(*position))
        found = await editor.text_document_references_async(request)
        return sorted(f"{Path(each.uri).stem} {each.range}" for each in found)

    assert await references(1, 26, with_declaration=True) == ["core 1:14-1:18", "team 1:25-1:29", "team 3:50-3:54"]
    assert await references(1, 18, with_declaration=False) == ["team 3:39-3:45"]
    found = await editor.text_document_document_symbol_async(types.DocumentSymbolParams(document))
    rows = [
        f"{each.detail} {each.name} {each.range} {each.selection_range}"
        for one in found
        for each in (one, *one.children)
    ]
    assert rows == [
        "entity team 0:0-2:1 0:7-0:11",
        "relation member 1:8-1:29 1:17-1:23",
        "extend team 3:0-4:1 3:14-3:18",
        "action a 3:28-3:61 3:35-3:36",
        "rule r 5:0-5:17 5:5-5:6",
    ]


@pytest.mark.extended
async def test_an_untitled_buffer_is_checked_and_formatted(editor):
    document = editor.open("untitled:Untitled-1", "\ufeffentity {")
    await editor.shows(document.uri, "0:8-0:9")
    request = types.DocumentFormattingParams(document, types.FormattingOptions(8, False))
    assert await editor.text_document_formatting_async(request) is None
    editor.change(document.uri, "entity a{\r\n}//😀")
    [edit] = await editor.text_document_formatting_async(request)
    assert (str(edit.range), edit.new_text) == ("0:0-1:5", "entity a {} //😀\r\n")


@pytest.mark.extended
async def test_a_large_schema_is_completed_and_checked(editor):
    text = "".join(
        f"entity e{n} {{ relation owner @e0; permission view = owner or owner.view }}\n" for n in range(7000)
    )
    document = editor.open("untitled:large", text)
    for typed in ("", "v", "vi"):
        editor.change(document.uri, f"{text}entity x {{ relation r @e1#{typed} }}")
        assert await editor.labels(document, 7000, 26) == ["owner", "view"]
    await editor.shows(document.uri, "7000:26-7000:28")
    request = types.ReferenceParams(types.ReferenceContext(False), document, types.Position(0, 8))
    assert len(await editor.text_document_references_async(request)) == 7000


def test_without_pygls_the_command_says_how_to_install_it(monkeypatch):
    monkeypatch.setitem(sys.modules, "pygls", None)
    result = CliRunner().invoke(main, ["lsp"])
    assert (result.exit_code, result.stdout) == (1, "")
    assert install_command("lsp") in result.stderr


IN_NEOVIM = """
vim.cmd.edit(arg[1])
local patience = arg[2] * 1000
assert(vim.wait(patience, function() return #vim.lsp.get_clients({ bufnr = 0 }) > 0 end))
vim.api.nvim_buf_set_lines(0, 1, 2, true, { "relation  member/*😀*/@user@usr" })
assert(vim.wait(patience, function() return #vim.diagnostic.get(0) > 0 end))
local fault = vim.diagnostic.get(0)[1]
local marked = vim.fn.getline(2):sub(fault.col + 1, fault.end_col)
vim.lsp.buf.format({ timeout_ms = patience })
local lines = vim.fn.getline(1, "$")
vim.fn.search("user")
vim.lsp.buf.definition()
assert(vim.wait(patience, function() return vim.fn.expand("%:t") == "core.perm" end))
io.write(vim.json.encode({ marked, lines, vim.fn.expand("<cword>") }))
"""


@pytest.mark.extended
def test_the_lines_of_the_guide_set_up_neovim(files, tmp_path):
    program = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "ringward/nvim-0.12.2/bin/nvim"
    assert program.exists(), "nvim is needed: make test-all installs it"
    guide = (Path(__file__).parents[3] / "docs/installation.md").read_text("utf-8")
    (tmp_path / "init.lua").write_text(re.search(r"```lua\n(.*?)```", guide, re.DOTALL)[1])
    (tmp_path / "use.lua").write_text(IN_NEOVIM, "utf-8")
    command = [program, "--headless", "-n", "-u", "init.lua", "-l", "use.lua", files[1], str(PATIENCE_S)]
    environment = {"HOME": str(tmp_path), "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.defpath}"}
    output = subprocess.check_output(command, cwd=tmp_path, env=environment)
    assert json.loads(output) == ["usr", ["entity team {", "  relation member /*😀*/ @user @usr", "}"], "user"]
