"""Compares the versions that the manual names with that of the code."""

import re

from ringward.version import installed_version
from tests.support.programs import ROOT

PAGES = ["README.md", "CONTRIBUTING.md", "docs/**/*.md", "deploy/*.md", "sdk/*/README.md", "helm/ringward/README.md"]
SETTINGS = ["deploy/*.yaml", "helm/ringward/values.yaml", "helm/ringward/values/*.yaml"]
# An image, a package or a tag. The Go client is required as ringward@v0.0.0, and replaced by a folder.
ARTIFACT = re.compile(r"(?:\$IMAGE:|ringward(?:[_-]client)?(?:[:-]|==)|--version |tag[:=] ?\"?|[ `]v)(\d+\.\d+\.\d+)")


def test_images_packages_and_tags_have_the_current_version():
    files = [file for pattern in (*PAGES, *SETTINGS) for file in ROOT.glob(pattern)]
    named = [(file, version) for file in files for version in ARTIFACT.findall(file.read_text("utf-8"))]
    assert named
    assert [(file, version) for file, version in named if version != installed_version()] == []


def test_the_changelog_has_the_current_release_and_a_commit_for_each_earlier_one():
    text = (ROOT / "CHANGELOG.md").read_text("utf-8")
    rows = re.findall(r"^\| (\d[^|]+) \| ([\d-]{10}) \| (.+) \|$", text, re.MULTILINE)
    assert [row[:2] for row in rows] == re.findall(r"^## (\d.+) \((.+)\)$", text, re.MULTILINE)
    assert rows[0][0] == installed_version()
    assert all(re.fullmatch(r"`[0-9a-f]{7,8}`", commit) for _, _, commit in rows[1:])
