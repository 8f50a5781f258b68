"""``python -m docs.generators.settings_page``: writes docs/reference/configuration.md from the table of settings.

With ``--check`` nothing is written, and the exit code tells whether the page is up to date.
"""

from __future__ import annotations

import re
import sys
from pathlib import Path

from ringward.cli.serve_commands.setting_options import SECTIONS, section_of
from ringward.config.setting import Setting
from ringward.config.settings_table import SETTINGS, UNUSED_KEYS
from ringward.config.sources import COMPATIBLE_ENV_PREFIX, ENV_PREFIX

PAGE = Path(__file__).resolve().parents[1] / "reference" / "configuration.md"

_INTRODUCTION = f"""\
# Configuration

<!-- made by python -m docs.generators.settings_page from config/settings_table.py -->

Every setting has a key in the configuration file, a flag and an environment variable. A flag overrides a variable, and
a variable overrides the file. To see each resulting value and its source, run `ringward config` with the options that
you give to `ringward serve`.

```yaml
server:
  grpc:
    port: 4000          # or --grpc-port 4000, or {ENV_PREFIX}GRPC_PORT=4000
database:
  uri: postgres://ringward:secret@db.example.com/ringward
```

- **File**: a node reads the file that you name with `--config FILE`. Without that flag, it reads `config/config.yaml`
  in the working directory or, if that file is missing, `config/config.yml`. To read no file, pass `--config /dev/null`.
  An unknown key is an error. So is a file that the node would pass over: a second one, a folder in place of the file,
  or another of the files that Permify looks for, such as `config/config.json`. Name the right file with `--config`,
  which also reads JSON. A file that has none of Ringward's sections, such as `server` or `database`, belongs to another
  program, and causes only a warning.
- **Placeholders** such as `${{TOKEN}}` are not expanded. In a key or a database URI, a placeholder is an error.
- **Environment**: an unknown variable that begins with `{ENV_PREFIX}` is an error, and an empty variable counts as not
  set. An empty flag does override the file. Either is an error if it
  [would leave the node open](../guides/security.md#checks-at-start).
  A node ignores [the variables that point client commands at a node](commands.md#choose-the-node), such as
  `{ENV_PREFIX}ADDRESS`. You can also write each variable with the prefix `{COMPATIBLE_ENV_PREFIX}`. If a variable is
  set with both prefixes, the `{ENV_PREFIX}` value applies. Telemetry also reads
  [the `OTEL_*` variables](../guides/tracing.md#the-otel_-variables).
- **Flags**: a flag is named after its variable. For example, the flag for `{ENV_PREFIX}LOG_LEVEL` is `--log-level`.
  Where a flag has a different name, the tables give it in parentheses. `ringward serve --help` lists all flags.
- **A setting that your other settings make ineffective** causes a warning. For example, the node warns if you set
  `metrics.port` but not `metrics.enabled`.
- **Commands other than `serve`** validate only the settings that they use. You can therefore give them a node's
  configuration file without also setting that node's environment variables. `ringward migrate`, `ringward repair` and
  `ringward lease` use the settings for connections to PostgreSQL's primary. For these three commands, an unknown key in
  a section that the command doesn't use causes only a warning.
- **Durations** have units: `30s`, `15m`, `1h30m`.
- **Sizes** have a unit, as in `10MiB` or `512kB`, or are a number of bytes. A percentage, such as `5%`, refers to the
  memory that the process may use.
- **Switches** are `true` or `false`; a flag without a value means `true`.
- **Lists** are separated by commas. In the file, you can also write a YAML list. On the command line, you can also
  repeat the flag for each item.

A [snap token](consistency.md#snap-tokens) is a string that a write returns, and that names the state of the
data just after that write. The [tenant index](scaling.md#the-tenant-index) is a node's in-memory copy of the
relationships and attributes. The [glossary](glossary.md) explains further terms.
"""

_WITHOUT_EFFECT = """\
## Without effect

These keys have no effect. Ringward accepts them so that you can reuse a configuration file of Permify:

"""


def settings_page() -> str:
    """Render the page: an introduction, a table for each group of settings, and the keys without effect."""
    parts = [_INTRODUCTION]
    heading = ["| key | environment variable | default | what it does |", "|--|--|--|--|"]
    for prefix, title in SECTIONS.items():
        if rows := [_row(setting) for setting in SETTINGS if setting.has_effect and section_of(setting) == prefix]:
            parts.append("\n".join([f"## {title}", "", *heading, *rows, ""]))
    unused = sorted(UNUSED_KEYS | {setting.key for setting in SETTINGS if not setting.has_effect})
    parts.append(_WITHOUT_EFFECT + "".join(f"- `{key}`\n" for key in unused))
    return "\n".join(parts)


def main() -> None:
    """Write the page, or with ``--check`` say whether it differs."""
    text = settings_page()
    if PAGE.exists() and PAGE.read_text(encoding="utf-8") == text:
        return
    if sys.argv[1:] == ["--check"]:
        sys.exit(f"{PAGE}: not up to date; run `python -m docs.generators.settings_page`")
    PAGE.write_text(text, encoding="utf-8")


def _row(setting: Setting) -> str:
    default = f"`{setting.default}`" if setting.default else ""
    # Put URLs in backticks, without the punctuation that follows them.
    help_text = re.sub(r"(?<![\w`])(\S+://\S*?)(?=[,;]? |[,;.]$)", r"`\1`", setting.help)
    names = f"`{ENV_PREFIX}{setting.env_suffix}`"
    if setting.flag_name != setting.env_suffix.lower().replace("_", "-"):
        names += f" (`--{setting.flag_name}`)"
    return f"| `{setting.key}` | {names} | {default} | {help_text} |"


if __name__ == "__main__":
    main()
