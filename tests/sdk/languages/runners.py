"""Runs tests that are written in Go or TypeScript."""

import shutil

from tests.support.toolchains import GO, run
from tests.support.typescript_projects import TOOLS, TSC

# Generating a client needs no schema engine, but Prisma downloads one unless it is given a path.
OFFLINE = {"PRISMA_SCHEMA_ENGINE_BINARY": shutil.which("true"), "CHECKPOINT_DISABLE": "1"}


def go_test(pattern, *flags, cwd=GO / "integration", **env):
    """Run the Go tests that match a pattern. Asserts that some ran, and that none was skipped."""
    output = run("go", "test", *flags, "-count=1", "-vet=off", "-v", "-run", pattern, ".", cwd=cwd, env=env).stdout
    assert "--- PASS" in output
    assert "--- SKIP" not in output


def generate_prisma(project, provider):
    text = (project / "schema.prisma").read_text().replace("postgresql", provider)
    (project / f"{provider}.prisma").write_text(text.replace("@db.Uuid", "") if provider == "sqlite" else text)
    run(TOOLS / "prisma", "generate", "--no-hints", f"--schema={provider}.prisma", cwd=project, env=OFFLINE)


def assert_passes(project, name, **env):
    run(*TSC, f"{name}.test.ts", cwd=project)
    assert_file_passes(project / f"{name}.test.js", **env)


def assert_file_passes(file, **env):
    assert "# fail 0" in run("node", "--test-reporter=tap", file, cwd=file.parent, env=env).stdout
