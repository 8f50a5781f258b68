"""Runs the tests of the TypeScript client; those in ``test/project`` as an application that depends on it."""

import json
import os
import platform
import shutil
import socket
import subprocess

import pytest
import requests
import trustme

from ringward_client import Client
from tests.sdk.languages.player import Player
from tests.sdk.languages.proxies import Faults, rest_proxy
from tests.sdk.languages.runners import assert_file_passes, assert_passes, generate_prisma
from tests.support.certificates import Files, issue
from tests.support.patience import PATIENCE_S
from tests.support.programs import read_until
from tests.support.running_node import running_node
from tests.support.toolchains import TYPESCRIPT, TYPESCRIPT_DRIVER, built, run
from tests.support.typescript_projects import TOOLS, TSC, application, copy_of_the_package, pack

pytestmark = pytest.mark.slow

RUNTIMES = {
    "bun": ("@oven/bun-linux-x64", "1.5.0", "bin/bun --no-install main.js"),
    "deno": ("@deno/linux-x64-glibc", "2.9.10", "deno run --allow-net=127.0.0.1 main.js"),
    "workerd": ("@cloudflare/workerd-linux-64", "1.20270101.1", "bin/workerd test 2025-01-01.capnp"),
    "workerd without cache option": (
        "@cloudflare/workerd-linux-64",
        "1.20270101.1",
        "bin/workerd test 2024-09-01.capnp",
    ),
}
WORKER = """
using Workerd = import "/workerd/workerd.capnp";
const config :Workerd.Config = (services = [
  (name = "node", external = (address = "{host}", http = ())),
  (name = "main", worker = (modules = [{modules}], compatibilityDate = "{date}", globalOutbound = "node",
                            bindings = [(name = "address", text = "http://{host}")])),
]);
"""
PAGE = """
import {{ Client }} from "ringward-client";
{setting}
const authz = new Client({{ address: "{address}", tenant: "next", timeoutMs: 60000 }});
export default async function Page({{ params }}) {{
  return (await authz.check(`link:${{(await params).id ?? "a"}}`, "guest", "room:lab")) ? "[shown]" : "[denied]";
}}
"""


@pytest.fixture(scope="module")
def build():
    return built(TYPESCRIPT_DRIVER).parents[1]


@pytest.fixture
def project(packed, tmp_path):
    return application(tmp_path, packed=packed, tests=TYPESCRIPT / "test")


def install(folder, *packages, kind="module"):
    shutil.copy(TYPESCRIPT / ".npmrc", folder)
    (folder / "package.json").write_text(json.dumps({"type": kind}))
    run("npm", "install", "--ignore-scripts", *packages, cwd=folder)


def unused_port():
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return probe.getsockname()[1]


def play(steps, *, driver, node):
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "encoding": "utf-8"}
    with rest_proxy(node, faults := Faults()) as address, subprocess.Popen(["node", driver], **pipes) as process:
        try:
            Player(process, node, address, faults).play_all(steps)
        finally:
            process.kill()


@pytest.mark.parametrize("name", ["addresses", "arguments", "transport", "watch"])
def test_without_a_node(build, name):
    assert_file_passes(build / "test" / f"{name}.test.js")


@pytest.mark.extended
def test_only_what_fits_the_schema_compiles(project):
    generate_prisma(project, "postgresql")
    assert not run(*TSC, "--noEmit", "types.ts", cwd=project).stdout


def test_biome_accepts_the_generated_file(project):
    assert "Checked 1 file" in run(TOOLS / "biome", "ci", "--colors=off", "schema.ts", cwd=project).stdout


@pytest.mark.extended
def test_generated_schema_at_run_time(project, node):
    assert_passes(project, "schema", ADDRESS=node.http)


def test_ids_from_missing_values(project, node):
    assert_passes(project, "missing-ids", ADDRESS=node.http)


@pytest.mark.extended
def test_require_beside_import(project):
    run(*TSC, "copies.test.cts", cwd=project)
    assert_file_passes(project / "copies.test.cjs")


@pytest.mark.extended
def test_list_filters_agree_with_check(project, node, database):
    generate_prisma(project, "postgresql")
    generate_prisma(project, "sqlite")
    assert_passes(project, "lists", ADDRESS=node.http, DATABASE=database, SQLITE=str(project / "rows.db"))


@pytest.mark.extended
def test_private_ca_and_client_certificate(project):
    ca, files = trustme.CA(), Files(project)
    files.write(issue(ca))
    ca.cert_pem.write_to_path(files.client_ca)
    paths = {"cert": files.cert, "key": files.key, "client-ca": files.client_ca}
    flags = [f"--{port}-tls-{name}-path={path}" for port in ("http", "grpc") for name, path in paths.items()]
    with running_node("--http-tls-enabled", "--grpc-tls-enabled", *flags, home=project) as addresses:
        assert_passes(project, "tls", ADDRESS=addresses.rest, TLS=str(project))


@pytest.mark.extended
def test_packing_needs_no_installed_packages(tmp_path):
    folder = copy_of_the_package(tmp_path)
    assert "package/dist/cjs/drizzle.d.ts" in run("tar", "-tf", pack(folder)).stdout
    assert not (folder / "node_modules").exists()


@pytest.mark.extended
@pytest.mark.parametrize(
    ("kind", "compiler", "modules"),
    [
        ("commonjs", "5.4.5", ["commonjs", "node16"]),  # the first implies the resolution node10
        ("commonjs", "7.1.2", ["commonjs", "nodenext"]),
        ("module", "5.4.5", ["node16", "esnext --moduleResolution bundler"]),
    ],
)
def test_both_kinds_of_module_beside_drizzle_0_44(packed, tmp_path, kind, compiler, modules):
    install(tmp_path, packed, f"typescript@{compiler}", "drizzle-orm@0.44.7", kind=kind)
    shutil.copy(TYPESCRIPT / "test" / "project" / "modules.ts", tmp_path)
    for module in modules:
        options = f"--strict --skipLibCheck --target es2022 --module {module}".split()
        run("node_modules/.bin/tsc", *options, "modules.ts", cwd=tmp_path)
        assert run("node", "modules.js", cwd=tmp_path).stdout == '[7] {"AND":[{"id":{"in":[7]}}]} Unavailable\n'


@pytest.mark.extended
@pytest.mark.parametrize(("version", "react"), [("14.2.35", "18.3.1"), ("16.5.3", "19.3.1")])  # 14 caches by default
def test_next_shows_no_page_after_a_revocation(packed, node, tmp_path, version, react):
    install(tmp_path, packed, f"next@{version}", f"react@{react}", f"react-dom@{react}")
    pages = {"share/[id]": "", "forced/[id]": 'export const fetchCache = "force-cache";', "static": ""}
    for route, setting in pages.items():
        (tmp_path / "app" / route).mkdir(parents=True)
        (tmp_path / "app" / route / "page.js").write_text(PAGE.format(setting=setting, address=node.http))
    (tmp_path / "app" / "layout.js").write_text("export default ({ children }) => <html><body>{children}</body></html>")
    command, grant = ["node", "node_modules/next/dist/bin/next"], "room:lab#guest@link:a"
    quiet = {"NEXT_TELEMETRY_DISABLED": "1", "NEXT_IGNORE_INCORRECT_LOCKFILE": "1"}
    with Client(node.grpc, tenant="next", timeout=PATIENCE_S) as client:
        client.write_schema("entity link {}\nentity room { relation guest @link }")
        client.write(grant)
        run(*command, "build", cwd=tmp_path, env=quiet)
        command += ["start", "--hostname=127.0.0.1", f"--port={(port := unused_port())}"]
        with subprocess.Popen(command, cwd=tmp_path, env=os.environ | quiet, stdout=subprocess.PIPE, text=True) as app:
            try:
                read_until(app, "Ready")
                urls = [f"http://127.0.0.1:{port}/{route.replace('[id]', 'a')}" for route in pages]
                assert [url for url in urls if "[shown]" not in requests.get(url).text] == []
                client.delete(grant)
                assert [url for url in urls if "[denied]" not in requests.get(url).text] == []
            finally:
                app.kill()


@pytest.mark.extended
@pytest.mark.skipif((platform.system(), platform.machine()) != ("Linux", "x86_64"), reason="installs x86-64 binaries")
@pytest.mark.parametrize("runtime", RUNTIMES)
def test_other_runtimes(build, node, tmp_path, runtime):
    package, version, command = RUNTIMES[runtime]
    shutil.copytree(build, tmp_path, dirs_exist_ok=True)
    install(tmp_path, f"{package}@{version}")
    main = f'import worker from "./test/runtimes.js"; await worker.test(null, {{ address: "{node.http}" }});'
    (tmp_path / "main.js").write_text(main)
    names = ["test/runtimes.js", *(each.relative_to(build) for each in build.glob("src/*.js"))]
    modules = ", ".join(f'(name = "{name}", esModule = embed "{name}")' for name in names)
    for date in "2024-09-01", "2025-01-01":
        config = WORKER.format(modules=modules, host=node.http.removeprefix("http://"), date=date)
        (tmp_path / f"{date}.capnp").write_text(config)
    quiet = {"DO_NOT_TRACK": "1", "DENO_NO_UPDATE_CHECK": "1", "DENO_DIR": str(tmp_path / "deno")}
    done = run(*f"node_modules/{package}/{command}".split(), cwd=tmp_path, env=quiet)
    assert "doc:a 1 OUTSIDE_SCHEMA doc:é cancelled" in done.stdout
