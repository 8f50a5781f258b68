"""The settings table matches the contract, and each row is consistent."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

import pytest

from ringward.config.setting import Secrecy, Setting, ValueKind, mask
from ringward.config.settings_table import SETTINGS, SETTINGS_BY_KEY


class ContractRow(NamedTuple):
    key: str
    flag: str
    env: str
    kind: str
    default: str


CONTRACT = [
    ContractRow(*line.split("\t"))
    for line in (Path(__file__).parent / "contract_settings.tsv").read_text(encoding="utf-8").splitlines()
]

OTHER_DEFAULTS = {
    "service.schema.cache.number_of_counters": "0",  # only memory limits them
    "service.permission.cache.number_of_counters": "1000000",  # sub-checks are cached too
    "service.permission.cache.max_cost": "2%",
    "server.http.cors_allowed_origins": "",  # any page could call a node
    "database.engine": "sqlite",
    "database.garbage_collection.interval": "3m",
    "database.garbage_collection.timeout": "5m",
    "meter.endpoint": "",
    "logger.service_name": "ringward",
    "tracer.service_name": "ringward",
    "meter.service_name": "ringward",
}

KINDS = {
    "string": {ValueKind.TEXT, ValueKind.PORT, ValueKind.SIZE},
    "bool": {ValueKind.SWITCH},
    "int": {ValueKind.INTEGER},
    "int64": {ValueKind.INTEGER},
    "float": {ValueKind.NUMBER},
    "duration": {ValueKind.DURATION},
    "list": {ValueKind.LIST},
}


def test_the_settings_of_the_contract_are_all_there_in_its_order() -> None:
    of_the_contract = {row.key for row in CONTRACT}
    assert len(of_the_contract) == 92
    assert [setting.key for setting in SETTINGS if setting.key in of_the_contract] == [row.key for row in CONTRACT]


@pytest.mark.parametrize("row", CONTRACT, ids=lambda row: row.key)
def test_a_setting_has_the_contracts_names_kind_and_default(row: ContractRow) -> None:
    setting = SETTINGS_BY_KEY[row.key]
    default = "" if row.default.startswith("(empty") else row.default.strip("[]")

    assert f"--{setting.flag_name}" == row.flag
    assert f"PERMIFY_{setting.env_suffix}" == row.env
    assert setting.kind in KINDS[row.kind]
    assert setting.default == OTHER_DEFAULTS.get(row.key, default)


@pytest.mark.parametrize("setting", SETTINGS, ids=lambda setting: setting.key)
def test_a_default_reads_back_and_is_explained(setting: Setting) -> None:
    value = setting.default_value
    assert setting.parse(setting.print(value)) == value
    assert setting.help.endswith(".")


def test_flags_and_variables_name_one_setting_each() -> None:
    assert len({setting.flag_name for setting in SETTINGS}) == len(SETTINGS)
    assert len({setting.env_suffix for setting in SETTINGS}) == len(SETTINGS)


def test_setting_validates_choices_minimum_and_type() -> None:
    with pytest.raises(ValueError, match="expected debug or info or warn or error"):
        SETTINGS_BY_KEY["logger.level"].parse("loud")
    with pytest.raises(ValueError, match="expected at least 2"):
        SETTINGS_BY_KEY["service.permission.concurrency_limit"].parse("1")
    with pytest.raises(ValueError, match="expected at least 1s"):
        SETTINGS_BY_KEY["service.watch.stall_timeout"].parse("999ms")
    with pytest.raises(ValueError, match="expected at most 2MiB"):
        SETTINGS_BY_KEY["service.schema.max_size"].parse("3MiB")
    with pytest.raises(ValueError, match="not a list"):
        SETTINGS_BY_KEY["server.host"].parse(("a", "b"))
    assert SETTINGS_BY_KEY["logger.level"].parse("WARN") == "warn"


@pytest.mark.parametrize(
    ("secret", "shown"), [("", ""), ("short", "****"), ("a-long-secret", "a****t"), ("12345678", "1****8")]
)
def test_a_mask_shows_first_and_last_character_at_most(secret: str, shown: str) -> None:
    assert mask(secret) == shown


def test_tokens_are_secret_and_a_plain_path_is_not() -> None:
    assert SETTINGS_BY_KEY["authn.preshared.keys"].secrecy is Secrecy.WHOLE
    uri = SETTINGS_BY_KEY["database.uri"]
    assert uri.show("/var/lib/ringward.db") == "/var/lib/ringward.db"
    assert uri.show("postgres://me:hush@host/db") == "p****b"
    assert uri.show("host=h password=hush") == "h****h"
