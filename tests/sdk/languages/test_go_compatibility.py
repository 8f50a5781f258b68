"""Builds and runs Go programs of 0.4.0 with the current client."""

import shutil
import subprocess

import pytest
import yaml

from tests.sdk.languages.player import Player
from tests.sdk.languages.proxies import Faults, grpc_proxy
from tests.support.releases import source_of
from tests.support.toolchains import GO, run

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

# What a new parameter or field would break, although a plain call still compiled.
STRICT_USES = """package main
import ("context"; "iter"; rw "ringward")
var _ interface {
    Write(context.Context, ...rw.Fact) (rw.Result, error)
    Delete(context.Context, ...rw.Selection) (rw.Result, error)
    Apply(context.Context, rw.Change) (rw.Result, error)
    Relationships(context.Context, rw.Match) iter.Seq2[rw.Relationship, error]
    Attributes(context.Context, rw.Match) iter.Seq2[rw.Attribute, error]
    Watch(context.Context, string) iter.Seq2[rw.Commit, error]
    LookupEntities(context.Context, rw.Subject, rw.Lookup, ...rw.LookupOption) iter.Seq2[string, error]
    LookupSubjects(context.Context, rw.SubjectType, rw.Target, ...rw.QueryOption) (rw.Subjects, error)
} = new(rw.Client)
var _ = []any{rw.Commit{"", nil, nil, nil}, rw.Change{nil, nil, nil, nil, ""}, rw.Subjects{"", nil, false, nil}}
var _ = []any{map[rw.Match]rw.Result{{}: {"", 0}}, map[rw.Result]bool{}, map[rw.Client]bool{}}
"""


@pytest.fixture(scope="module")
def old_driver(tmp_path_factory):
    folder = tmp_path_factory.mktemp("go") / "integration"
    shutil.copytree(source_of("0.4.0") / "sdk" / "go" / "integration", folder)
    (folder / "driver" / "strict.go").write_text(STRICT_USES)
    run("go", "mod", "edit", f"-replace=ringward={GO}", cwd=folder)
    run("go", "build", "./schema", cwd=folder)
    run("go", "build", "-o", "old-driver", "./driver", cwd=folder)
    return folder / "old-driver"


@pytest.mark.extended
@pytest.mark.parametrize(
    "names",
    [
        pytest.param(["bulk checks", "atomic changes", "watch resumes"], id="some"),
        pytest.param([], id="all", marks=pytest.mark.extended),
    ],
)
def test_the_driver_of_0_4_0_passes_its_scenarios(old_driver, secured_node, names):
    file = source_of("0.4.0") / "tests" / "sdk" / "languages" / "scenarios.yaml"
    scenarios = yaml.safe_load(file.read_text("utf-8"))["scenarios"]
    del scenarios["snap tokens"]  # expects a token to hide a later revocation
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with (
        grpc_proxy(secured_node, faults := Faults()) as address,
        subprocess.Popen([old_driver], encoding="utf-8", **pipes) as driver,
    ):
        try:
            for name in names or scenarios:
                Player(driver, secured_node, address, faults).play_all(scenarios[name])
        finally:
            driver.kill()
