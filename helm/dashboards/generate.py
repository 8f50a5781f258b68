"""Generates the JSON files of the dashboards, which the chart and the compose file both use.

python -m helm.dashboards.generate             writes helm/ringward/files/dashboards/*.json
python -m helm.dashboards.generate --check     writes nothing; exits 1 and names the files that are out of date
"""

from __future__ import annotations

import argparse
import sys
from pathlib import Path

from helm.dashboards.cluster import CLUSTER
from helm.dashboards.drawing import draw
from helm.dashboards.node import NODE
from helm.dashboards.overview import OVERVIEW
from helm.dashboards.storage import STORAGE

DASHBOARDS = (OVERVIEW, CLUSTER, STORAGE, NODE)
FILES = Path(__file__).parents[1] / "ringward" / "files" / "dashboards"


def main(arguments: list[str] | None = None) -> None:
    """Update the stale files, or with ``--check`` exit with their names."""
    parser = argparse.ArgumentParser(prog="python -m helm.dashboards.generate", description="Generate the dashboards.")
    parser.add_argument("--check", action="store_true", help="only compare; exit 1 if a file is not up to date")
    check = parser.parse_args(arguments).check
    fresh = {f"{dashboard.name}.json": draw(dashboard) for dashboard in DASHBOARDS}
    stale = stale_files(FILES, fresh)
    if check and stale:
        sys.exit("not up to date, run python -m helm.dashboards.generate: " + " ".join(stale))
    for name in stale:
        if name in fresh:
            (FILES / name).write_text(fresh[name], encoding="utf-8")
        else:
            (FILES / name).unlink()


def stale_files(folder: Path, fresh: dict[str, str]) -> list[str]:
    """Return the names of the folder's files that are changed, missing or left over.

    Args:
        fresh: The expected text of each file, by name.
    """
    here = {path.name: path.read_text(encoding="utf-8") for path in folder.glob("*.json")}
    return sorted(name for name in here.keys() | fresh.keys() if here.get(name) != fresh.get(name))


if __name__ == "__main__":
    main()
