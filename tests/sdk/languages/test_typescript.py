"""Runs the tests of the TypeScript client; those in ``test/project`` as an application that depends on it."""

import json
import platform
import shutil

import pytest
import trustme

from ringward.schema.codegen.typescript import render
from ringward.schema.compiler import compile_schema
from tests.sdk.languages.toolchains import TYPESCRIPT, TYPESCRIPT_DRIVER, built, run
from tests.support.certificates import Files, issue
from tests.support.running_node import running_node

pytestmark = pytest.mark.slow

TOOLS = TYPESCRIPT / "node_modules" / ".bin"
TSC = TOOLS / "tsc", "--strict", "--skipLibCheck", "--module", "nodenext", "--types", "node"
# Generating a client needs no schema engine, but Prisma downloads one unless it is given a path.
OFFLINE = {"PRISMA_SCHEMA_ENGINE_BINARY": shutil.which("true"), "CHECKPOINT_DISABLE": "1"}
RUNTIMES = {
    "bun": ("@oven/bun-linux-x64", "1.5.0", "bin/bun --no-install main.js"),
    "deno": ("@deno/linux-x64-glibc", "2.9.10", "deno run --allow-net=127.0.0.1 main.js"),
    "workerd": ("@cloudflare/workerd-linux-64", "1.20261211.1", "bin/workerd test worker.capnp"),
}
WORKER = """
using Workerd = import "/workerd/workerd.capnp";
const config :Workerd.Config = (services = [
  (name = "node", external = (address = "{host}", http = ())),
  (name = "main", worker = (modules = [{modules}], compatibilityDate = "2025-01-01", globalOutbound = "node",
                            bindings = [(name = "address", text = "http://{host}")])),
]);
"""


@pytest.fixture(scope="module")
def build():
    return built(TYPESCRIPT_DRIVER).parents[1]


@pytest.fixture
def project(build, tmp_path):
    """An application with the client, the client's development dependencies, and generated types."""
    shutil.copytree(TYPESCRIPT / "test" / "project", tmp_path, dirs_exist_ok=True)
    shutil.copy(TYPESCRIPT / "test" / "support.ts", tmp_path)
    package = tmp_path / "node_modules" / "ringward-client"
    shutil.copytree(build / "src", package / "dist")
    shutil.copy(TYPESCRIPT / "package.json", package)
    for each in TOOLS.parent.glob("[!.]*"):
        (package.parent / each.name).symlink_to(each)
    (tmp_path / "package.json").write_text('{"type": "module"}')
    (tmp_path / "schema.ts").write_text(render(compile_schema((tmp_path / "schema.perm").read_text())))
    return tmp_path


def generate_prisma(project, provider):
    text = (project / "schema.prisma").read_text().replace("postgresql", provider)
    (project / f"{provider}.prisma").write_text(text.replace("@db.Uuid", "") if provider == "sqlite" else text)
    run(TOOLS / "prisma", "generate", "--no-hints", f"--schema={provider}.prisma", cwd=project, env=OFFLINE)


def assert_passes(project, name, **env):
    run(*TSC, f"{name}.test.ts", cwd=project)
    assert "# fail 0" in run("node", "--test-reporter=tap", f"{name}.test.js", cwd=project, env=env).stdout


@pytest.mark.parametrize("name", ["arguments", "transport"])
def test_without_a_node(build, name):
    assert "# fail 0" in run("node", "--test-reporter=tap", build / "test" / f"{name}.test.js").stdout


def test_only_what_fits_the_schema_compiles(project):
    generate_prisma(project, "postgresql")
    assert not run(*TSC, "--noEmit", "types.ts", cwd=project).stdout


def test_biome_accepts_the_generated_file(project):
    assert "Checked 1 file" in run(TOOLS / "biome", "ci", "--colors=off", "schema.ts", cwd=project).stdout


def test_generated_schema_at_run_time(project, node):
    assert_passes(project, "schema", ADDRESS=node.http)


def test_list_filters_agree_with_check(project, node, database):
    generate_prisma(project, "postgresql")
    generate_prisma(project, "sqlite")
    assert_passes(project, "lists", ADDRESS=node.http, DATABASE=database, SQLITE=str(project / "rows.db"))


def test_private_ca_and_client_certificate(project):
    ca, files = trustme.CA(), Files(project)
    files.write(issue(ca))
    ca.cert_pem.write_to_path(files.client_ca)
    paths = {"cert": files.cert, "key": files.key, "client-ca": files.client_ca}
    flags = [f"--http-tls-{name}-path={path}" for name, path in paths.items()]
    with running_node("--http-tls-enabled", *flags, home=project) as addresses:
        assert_passes(project, "tls", ADDRESS=addresses.rest, TLS=str(project))


@pytest.mark.extended
@pytest.mark.skipif((platform.system(), platform.machine()) != ("Linux", "x86_64"), reason="installs x86-64 binaries")
@pytest.mark.parametrize("runtime", RUNTIMES)
def test_other_runtimes(build, node, tmp_path, runtime):
    package, version, command = RUNTIMES[runtime]
    shutil.copytree(build, tmp_path, dirs_exist_ok=True)
    shutil.copy(TYPESCRIPT / ".npmrc", tmp_path)
    (tmp_path / "package.json").write_text(json.dumps({"type": "module", "dependencies": {package: version}}))
    run("npm", "install", "--ignore-scripts", cwd=tmp_path)
    main = f'import worker from "./test/runtimes.js"; await worker.test(null, {{ address: "{node.http}" }});'
    (tmp_path / "main.js").write_text(main)
    names = ["test/runtimes.js", *(each.relative_to(build) for each in build.glob("src/*.js"))]
    modules = ", ".join(f'(name = "{name}", esModule = embed "{name}")' for name in names)
    (tmp_path / "worker.capnp").write_text(WORKER.format(modules=modules, host=node.http.removeprefix("http://")))
    quiet = {"DO_NOT_TRACK": "1", "DENO_NO_UPDATE_CHECK": "1", "DENO_DIR": str(tmp_path / "deno")}
    done = run(*f"node_modules/{package}/{command}".split(), cwd=tmp_path, env=quiet)
    assert "doc:a OUTSIDE_SCHEMA doc:é cancelled" in done.stdout
