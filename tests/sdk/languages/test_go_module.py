"""Fetches the module that ``deploy/release go-module`` writes with ``go get``, from a proxy in a folder."""

import os
import re
import shutil
from pathlib import Path

import pytest
from click.testing import CliRunner

from ringward.cli.main import main
from tests.support.programs import ROOT
from tests.support.toolchains import GO, run

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

MODULE, OTHER = "example.com/Acme/ringward-go", "example.com/other/ringward"
PROGRAM = f"""package main
import ("context"; "fmt"; "os"; "app/schema"; "{MODULE}"; _ "{OTHER}")
func main() {{
    ctx, ann, plan := context.Background(), schema.User("ann"), schema.Document("plan")
    client, _ := ringward.New(os.Args[1], ringward.WithTenant("published"), ringward.WithTimeout(0))
    text, _ := os.ReadFile("schema.perm")
    client.WriteSchema(ctx, string(text))
    client.Write(ctx, plan.Viewer().Is(ann), plan.Public().Is(true))
    fmt.Println(client.Check(ctx, ann, plan.View()))
    fmt.Println(ringward.Collect(client.Attributes(ctx, plan.Match())))
}}
"""


@pytest.fixture
def checkout(tmp_path):
    """A repository whose last commit has the working tree's client, as version 1.2.3."""
    return committed(tmp_path / "checkout", "1.2.3")


def committed(root, version):
    shutil.copytree(GO, root / "sdk" / "go")
    (root / "deploy").mkdir()
    shutil.copy(ROOT / "deploy" / "release", root / "deploy")
    (root / "pyproject.toml").write_text(f'version = "{version}"\n')
    author = ["-c", "user.name=Test", "-c", "user.email=test@example.com", "-c", "commit.gpgsign=false"]
    for command in (["init"], ["add", "."], [*author, "commit", "-m", "Release"]):
        run("git", *command, cwd=root)
    return root


def release(checkout, path, folder, *, check=True):
    return run(checkout / "deploy" / "release", "go-module", path, folder, check=check)


@pytest.mark.extended  # it compiles gRPC anew
def test_a_program_gets_the_module_and_uses_generated_types(checkout, tmp_path, node):
    """It also links a copy of another publisher, whose protobuf names must differ."""
    app, proxies = tmp_path / "app", []
    for path in (MODULE, OTHER):
        release(checkout, path, folder := tmp_path / Path(path).name)
        proxies.append((folder / "proxy").as_uri())
    app.mkdir()
    shutil.copy(GO / "integration" / "schema" / "schema.perm", app)
    shutil.copy(GO / "go.sum", app)
    (app / "main.go").write_text(PROGRAM)
    options = ["--language", "go", "--module", MODULE, "--output", str(app / "schema" / "schema.go")]
    assert CliRunner().invoke(main, ["schema", "types", str(app / "schema.perm"), *options]).exit_code == 0

    # The dependencies come from the machine's cache. A cache of its own keeps this version 1.2.3 out of that.
    run("go", "mod", "download", cwd=GO)
    proxies.append(Path(run("go", "env", "GOMODCACHE").stdout.strip(), "cache", "download").as_uri())
    env = {"GOPROXY": ",".join(proxies), "GOSUMDB": "off", "GOMODCACHE": str(tmp_path / "cache")}
    env |= {
        "GOFLAGS": f"{os.getenv('GOFLAGS', '')} -modcacherw -trimpath -buildvcs=false",
        "GOPRIVATE": "",
        "GONOPROXY": "",
    }
    run("go", "mod", "init", "app", cwd=app, env=env)
    run("go", "get", f"{MODULE}@latest", f"{OTHER}@v1.2.3", cwd=app, env=env)
    assert f"{MODULE} v1.2.3" in (app / "go.mod").read_text()
    output = run("go", "run", ".", node.grpc, cwd=app, env=env).stdout
    assert output.splitlines() == ["true <nil>", "[{document:plan public true}] <nil>"]
    assert run("gofmt", "-l", "schema", tmp_path / "ringward-go" / "module", cwd=app).stdout == ""


def test_the_module_has_no_trace_of_the_old_path(checkout, tmp_path):
    release(checkout, MODULE, tmp_path)
    files = {str(each.relative_to(tmp_path / "module")): each for each in (tmp_path / "module").rglob("*.*")}
    assert {"go.mod", "go.sum", "README.md", "internal/wire/wire.pb.go"} <= files.keys()
    old = re.compile(r"(?<!/)ringward/(internal|integration)|^module ringward|^\t\"ringward\"$|\.\./", re.MULTILINE)
    assert [name for name, file in files.items() if old.search(file.read_text())] == []
    assert "exists" in release(checkout, MODULE, tmp_path, check=False).stdout


@pytest.mark.parametrize("path", ["ringward", "https://example.com/a", "example.com/a/", "example.com/a|b", "a.b/c/v2"])
def test_a_path_that_go_cannot_get_is_refused(checkout, tmp_path, path):
    done = release(checkout, path, tmp_path / "out", check=False)
    assert (done.returncode, f"got '{path}'" in done.stdout, (tmp_path / "out").exists()) == (1, True, False)


def test_from_version_2_on_the_path_ends_with_the_major_version(tmp_path):
    checkout = committed(tmp_path / "checkout", "2.0.0")
    assert "needs /v2" in release(checkout, OTHER, tmp_path, check=False).stdout
    release(checkout, f"{OTHER}/v2", tmp_path)
