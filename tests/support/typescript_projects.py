"""Packs the TypeScript client, and makes applications that depend on it."""

import shutil

from ringward.schema.compiler import compile_schema
from ringward.tools.schemas.codegen.typescript import render
from tests.support.page_steps import File, steps_of
from tests.support.programs import ROOT
from tests.support.toolchains import TYPESCRIPT, built, run

TOOLS = TYPESCRIPT / "node_modules" / ".bin"
TSC = TOOLS / "tsc", "--strict", "--skipLibCheck", "--module", "nodenext", "--types", "node"


def copy_of_the_package(folder):
    ignored = shutil.ignore_patterns("node_modules", "build", "dist", "*.tgz")
    return shutil.copytree(TYPESCRIPT, folder / "package", ignore=ignored)


def pack(folder):
    run("npm", "pack", cwd=folder)
    [file] = folder.glob("*.tgz")
    return file


def application(folder, *, packed, tests):
    """An application with the client, the client's development dependencies, and generated types."""
    shutil.copytree(tests / "project", folder, dirs_exist_ok=True)
    shutil.copy(tests / "support.ts", folder)
    _add_packages(folder, packed=packed, modules=TOOLS.parent)
    (folder / "package.json").write_text('{"type": "module"}')
    (folder / "schema.ts").write_text(render(compile_schema((folder / "schema.perm").read_text())))
    return folder


def integrations(folder, *, packed):
    """An application with the client, Vitest, Jest and OpenTelemetry. The first call installs them."""
    modules = built("sdk/typescript/test/integrations/node_modules/.package-lock.json").parent
    shutil.copytree(modules.parent, folder, dirs_exist_ok=True, ignore=shutil.ignore_patterns("node_modules"))
    _add_packages(folder, packed=packed, modules=modules)
    return folder


def _add_packages(folder, *, packed, modules):
    package = folder / "node_modules" / "ringward-client"
    package.mkdir(parents=True)
    run("tar", "-xf", packed, "--strip-components=1", cwd=package)
    for each in modules.glob("[!.]*"):
        (package.parent / each.name).symlink_to(each)


def save_from_reference(name, folder):
    """Save a file that the client's reference page shows."""
    page = (ROOT / "docs/reference/typescript-client.md").read_text("utf-8")
    [text] = [step.text for step in steps_of(page) if isinstance(step, File) and step.name == name]
    (folder / name).write_text(text)
