"""Generates the chart's JSON schema, its list of defaults, and the table of sizes in its README.

Run it as ``python -m helm.generate``. With ``--check`` it writes nothing, and exits 1 if a file is out of date.
"""

from __future__ import annotations

import json
import re
import sys
from pathlib import Path
from typing import Any

import yaml

from helm import values_file
from helm.schema import schema_of
from helm.values_file import ChartValue

CHART = values_file.PATH.parent


def generated() -> dict[Path, str]:
    """Return the expected text of each generated file."""
    entries = values_file.entries(values_file.PATH.read_text(encoding="utf-8"))
    readme = (CHART / "README.md").read_text(encoding="utf-8")
    sizes = (CHART / "templates" / "_sizes.tpl").read_text(encoding="utf-8")
    return {
        CHART / "values.schema.json": json.dumps(schema_of(entries), indent=2, ensure_ascii=False) + "\n",
        CHART / "files" / "defaults.json": json.dumps(flat_defaults(entries), indent=2) + "\n",
        CHART / "README.md": _filled(readme, "sizes", sizes_table(sizes)),
    }


def flat_defaults(entries: list[ChartValue]) -> dict[str, Any]:
    """Return the defaults by their dotted keys.

    Templates compare values with their defaults, but cannot read values.yaml.
    """
    flat: dict[str, Any] = {}
    waiting = [(entry.key, entry.default) for entry in entries if not entry.is_section]
    while waiting:
        key, default = waiting.pop()
        if isinstance(default, dict):
            waiting += [(f"{key}.{name}", value) for name, value in default.items()]
        else:
            flat[key] = default
    return dict(sorted(flat.items()))


def sizes_table(template: str) -> str:
    """Return a Markdown table of the sizes that the template ``ringward.sizes`` defines."""
    body = re.search(r'define "ringward\.sizes" -}}\n(.*?){{- end }}', template, re.DOTALL)
    if body is None:
        raise ValueError("the template has no sizes")
    rows = [
        "| size | CPU | memory | cached answers | their share of the memory | connections per database server |",
        "|--|--|--|--|--|--|",
    ]
    for name, size in yaml.safe_load(body[1]).items():
        requests = size["resources"]["requests"]
        cache = size["cache"]
        cells = (
            requests["cpu"],
            requests["memory"],
            cache["number_of_counters"],
            cache["max_cost"],
            size["connections"],
        )
        rows.append(f"| `{name}` | {' | '.join(str(cell) for cell in cells)} |")
    return "\n".join(rows)


def main() -> None:
    """Update the stale files, or with ``--check`` exit with their names."""
    is_check = sys.argv[1:] == ["--check"]
    differing = [path for path, text in generated().items() if not path.exists() or path.read_text("utf-8") != text]
    if is_check and differing:
        sys.exit(f"{', '.join(str(path) for path in differing)}: not up to date; run `python -m helm.generate`")
    for path in differing:
        path.write_text(generated()[path], encoding="utf-8")


def _filled(text: str, name: str, content: str) -> str:
    """Return the text with new content between the two marker comments of a name."""
    begin = f"<!-- {name}: made by python -m helm.generate -->"
    end = f"<!-- end of {name} -->"
    before, found, rest = text.partition(begin)
    _, ended, after = rest.partition(end)
    if not (found and ended):
        raise ValueError(f"there is no place for {name}")
    return f"{before}{begin}\n{content}\n{end}{after}"


if __name__ == "__main__":
    main()
