"""Adds the crates of the native transport to the bill of materials: ``cargo metadata | crates.py sbom.cdx.json``."""

from __future__ import annotations

import json
import sys
from pathlib import Path
from typing import Any


def main() -> None:
    """Read the output of ``cargo metadata`` from standard input, and add its crates to the file."""
    path = Path(sys.argv[1])
    bill = json.loads(path.read_text(encoding="utf-8"))
    bill["components"] += [component_of(package) for package in linked(json.load(sys.stdin))]
    path.write_text(json.dumps(bill, indent=2) + "\n", encoding="utf-8")


def linked(metadata: dict[str, Any]) -> list[dict[str, Any]]:
    """Return the root's direct and transitive run-time dependencies, without those for tests and builds."""
    # Cargo gives a normal dependency the kind null; the other kinds are "dev" and "build".
    needs = {
        node["id"]: [each["pkg"] for each in node["deps"] if any(kind["kind"] is None for kind in each["dep_kinds"])]
        for node in metadata["resolve"]["nodes"]
    }
    root = metadata["resolve"]["root"]
    found = set[str]()
    waiting = [root]
    while waiting:
        new = [name for name in needs[waiting.pop()] if name not in found]
        found.update(new)
        waiting += new
    return sorted((each for each in metadata["packages"] if each["id"] in found), key=lambda each: str(each["id"]))


def component_of(package: dict[str, Any]) -> dict[str, Any]:
    """Return the CycloneDX component for a crate."""
    url = f"pkg:cargo/{package['name']}@{package['version']}"
    component = {"type": "library", "bom-ref": url, "name": package["name"], "version": package["version"], "purl": url}
    if package["license"]:
        # Older crates write "MIT/Apache-2.0", which is not an SPDX expression.
        component["licenses"] = [{"expression": package["license"].replace("/", " OR ")}]
    return component


if __name__ == "__main__":
    main()
