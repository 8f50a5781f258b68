"""The file of named keys: reading it, reloading it, and the commands that edit it."""

from __future__ import annotations

import asyncio
import codecs
import errno
from hashlib import sha256
from unittest.mock import patch

import pytest
from click.testing import CliRunner
from structlog.testing import capture_logs

from ringward.auth.key_file import parse_keys
from ringward.auth.keys import Keys
from ringward.auth.settings import KeyFileSettings
from ringward.cli.main import main
from ringward.config.loading import load_configuration
from ringward.model.caller import ALL_ROLES, Role
from ringward.model.errors import Misconfigured, Unauthenticated
from tests.support.eventually import wait_until
from tests.support.seeds import seeded

SECRET = "a-secret-of-enough-length"
DIGEST = sha256(SECRET.encode()).hexdigest()
FILE = f"# ours\n- name: shop\n  sha256: {DIGEST}\n  roles: [check, write-data]\n  tenants: [acme, 'eu-*', 007]\n"


@pytest.fixture
def path(tmp_path):
    return tmp_path / "keys.yaml"


def caller(path, key):
    return Keys(file=KeyFileSettings(path)).known(f"Bearer {key}")


def run(path, *arguments):
    return CliRunner().invoke(main, ["key", *arguments, "--file", str(path)])


@pytest.mark.parametrize(
    "content",
    [
        FILE.encode(),
        codecs.BOM_UTF8 + FILE.replace("\n", "\r\n").encode(),
        FILE.replace(DIGEST, DIGEST.upper()).replace("write-data", "Write Data").encode("utf-16"),
        FILE.replace(f"sha256: {DIGEST}", f"key: {SECRET}").encode(),
    ],
)
def test_a_key_has_its_name_roles_and_tenants(path, content):
    path.write_bytes(content)
    found = caller(path, SECRET)
    assert (found.name, found.roles) == ("shop", {Role.CHECK, Role.WRITE_DATA})
    assert [each for each in ("acme", "acme2", "eu-", "eu-1", "eu", "007", "7", "*") if each in found.tenants] == [
        "acme",
        "eu-",
        "eu-1",
        "007",
    ]
    assert caller(path, DIGEST) is None


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "expected a list of keys"),
        (f"- {SECRET}", "keys.yaml:1: .*expected name, sha256"),
        (FILE.replace("check", "chek"), "keys.yaml:4: .*expected one of.*check"),
        (FILE.replace("tenants", "tenant"), "unknown field.*tenants"),
        (FILE + "  expires: 2030-01-01\n", "keys.yaml:6: .*unknown field"),
        (FILE.replace("[acme, 'eu-*', 007]", "[]"), "tenants is missing or empty"),
        (FILE.replace("eu-*", "*-eu"), r"tenants\[1]: expected a tenant id"),
        (f"- {{name: shop, key:{SECRET}}}", "keys.yaml:1: .*unknown field"),
        (f"- {SECRET}: a\n  {SECRET}: b", "keys.yaml:2: .*given twice"),
        (f"- name: shop\n    key:{SECRET}", "expected a name"),
        (f"- roles: check\n    key:{SECRET}", "expected one of"),
        (f"- tenants: acme\n    key:{SECRET}", "expected a tenant id"),
        (f"- key: !a {SECRET}", "keys.yaml:1: cannot read"),
        (f"- key: *{SECRET}", "keys.yaml:1: not valid YAML"),
        (FILE.replace(DIGEST, SECRET), "64 hexadecimal digits"),
        (FILE.replace(f"sha256: {DIGEST}", "key: short"), "at least 16 characters"),
        (FILE.replace(f"sha256: {DIGEST}", "key: ${KEY_OF_THE_SHOP}"), "keys.yaml:3: .*unfilled placeholder"),
        (FILE + FILE.replace("shop", "other"), "the same key as 'shop' in line 2"),
    ],
)
def test_an_invalid_file_is_refused_without_quoting_a_key(text, message):
    with pytest.raises(Misconfigured, match=message) as refused:
        parse_keys(text.encode(), name="keys.yaml")
    assert SECRET not in str(refused.value)


def test_damaged_files_are_read_or_refused():
    chance, refused = seeded(1), 0
    for _ in range(300):
        content = bytearray(FILE.encode())
        for _ in range(3):
            content[chance.randrange(len(content))] = chance.choice(b"\0\n :-[]{}*&!#'\"\xff0a")
        try:
            parse_keys(bytes(content), name="keys.yaml")
        except Misconfigured:
            refused += 1
    assert refused > 200


@pytest.mark.parametrize("where", ["cluster", "preshared", "insight"])
def test_a_named_key_is_never_the_cluster_key_or_an_unlimited_one(path, where):
    path.write_text(FILE)
    preshared, insight, cluster = ([SECRET] if where == each else [] for each in ("preshared", "insight", "cluster"))
    with pytest.raises(Misconfigured, match="'shop' is also in"):
        Keys(preshared, insight=insight, file=KeyFileSettings(path, "".join(cluster)))


def test_a_cluster_with_named_keys_alone_needs_a_cluster_key(path):
    def problems(**more):
        given = {"authn.enabled": "true", "authn.method": "preshared", "authn.keys_file": str(path)}
        given |= {"distributed.enabled": "true", "distributed.address": "static://localhost:5000"}
        given |= {"database.uri": "postgres://localhost/db", **more}
        flags = {key: [value] for key, value in given.items()}
        return load_configuration(flags=flags, file=None, environment={}).problems

    assert [each.split(":")[0] for each in problems()] == ["distributed.cluster_key"]
    assert problems(**{"distributed.cluster_key": "only-for-the-nodes"}) == ()


async def test_an_invalid_edit_keeps_the_previous_keys_until_it_is_fixed(path):
    path.write_text(FILE)
    keys = Keys(file=KeyFileSettings(path, check_interval_s=0.001))
    with capture_logs() as logs:
        following = asyncio.create_task(keys.keep_current())
        path.write_text(FILE.replace("check", "chek"))
        await wait_until(lambda: any("expected one of" in each.get("error", "") for each in logs))
        assert keys.known(f"Bearer {SECRET}").name == "shop"
        assert keys.is_file_invalid
        path.write_text(FILE)
        await wait_until(lambda: not keys.is_file_invalid)
        path.write_text("[]")
        await wait_until(lambda: keys.known(f"Bearer {SECRET}") is None)
        following.cancel()
        await asyncio.wait([following])


async def test_an_invalid_file_is_parsed_once_and_reported_each_time_it_returns(path):
    path.write_text(FILE)
    file = KeyFileSettings(path)
    keys, broken = Keys(file=file), FILE.replace("check", "chek")
    with patch("ringward.auth.keys.parse_keys", wraps=parse_keys) as parse:
        for text in (broken, broken, FILE, broken):
            path.write_text(text)
            await keys._reload(file)
            assert keys.is_file_invalid is (text == broken)
    assert parse.call_count == 2


LEAKED = "another-secret-of-enough-length"
LEAKED_DIGEST = sha256(LEAKED.encode()).hexdigest()


async def reloaded(path, keys, text, *, times):
    if text is None:
        path.unlink(missing_ok=True)
    else:
        path.write_text(text)
    for _ in range(times):
        await keys._reload(KeyFileSettings(path))


@pytest.mark.parametrize("field", [f"sha256: {LEAKED_DIGEST.upper()}", f"key: '{LEAKED}'"])
@pytest.mark.parametrize("typo", [("check", "chek"), ("007]", "007")])
@pytest.mark.parametrize("is_commented_out", [False, True])
async def test_a_removed_key_is_revoked_although_the_file_has_a_typo(path, field, typo, is_commented_out):
    entry = f"- {{name: leaked, {field}, roles: [read], tenants: [acme]}}\n"
    path.write_text(FILE + entry)
    keys = Keys(file=KeyFileSettings(path))
    leaked, shop = keys.known(f"Bearer {LEAKED}"), keys.known(f"Bearer {SECRET}")

    await reloaded(path, keys, FILE.replace(*typo) + (f"# {entry}" if is_commented_out else ""), times=2)
    assert keys.is_file_invalid
    assert (keys.known(f"Bearer {LEAKED}"), leaked.is_revoked) == (None, True)
    assert (keys.known(f"Bearer {SECRET}"), shop.is_revoked) == (shop, False)

    await reloaded(path, keys, FILE + entry, times=1)
    assert keys.known(f"Bearer {LEAKED}").name == "leaked"


@pytest.mark.parametrize(
    "text",
    [
        pytest.param("".join(f"# {line}\n" for line in FILE.splitlines()), id="commented out"),
        pytest.param("", id="empty"),
        pytest.param("- name: sh", id="cut off"),
        pytest.param("server: {host: localhost}\n", id="another file"),
        pytest.param(None, id="deleted"),
    ],
)
async def test_the_last_key_is_revoked_once_the_file_lacks_it_twice(path, text):
    path.write_text(FILE)
    keys = Keys(file=KeyFileSettings(path))
    shop = keys.known(f"Bearer {SECRET}")

    await reloaded(path, keys, text, times=1)
    await reloaded(path, keys, FILE, times=1)
    await reloaded(path, keys, text, times=1)
    assert (keys.known(f"Bearer {SECRET}"), shop.is_revoked) == (shop, False)

    await reloaded(path, keys, text, times=1)
    assert (shop.is_revoked, keys.is_file_invalid) == (True, True)
    for header in (f"Bearer {SECRET}", None):
        with pytest.raises(Unauthenticated):
            await keys.authenticate(header)

    await reloaded(path, keys, FILE, times=1)
    assert (keys.known(f"Bearer {SECRET}").name, keys.is_file_invalid) == ("shop", False)


async def test_a_failed_read_revokes_no_key(path):
    path.write_text(FILE)
    keys = Keys(file=KeyFileSettings(path))
    with patch.object(type(path), "open", side_effect=OSError(errno.EMFILE, "")):
        for _ in range(3):
            await keys._reload(KeyFileSettings(path))
    assert (keys.has_key("shop"), keys.is_file_invalid) == (True, True)


@pytest.mark.parametrize("key", ["'a key with blanks, and a # in it'", "a key with blanks in it"])
async def test_a_key_that_is_not_one_word_lasts_as_long_as_an_invalid_file_has_it(path, key):
    entry = f"- {{name: other, key: {key}, roles: [read], tenants: [acme]}}\n"
    path.write_text(FILE + entry)
    keys, broken = Keys(file=KeyFileSettings(path)), FILE.replace("check", "chek")
    await reloaded(path, keys, broken + entry, times=2)
    assert (keys.has_key("shop"), keys.has_key("other")) == (True, True)
    await reloaded(path, keys, f"{broken}# {entry}", times=2)
    assert (keys.has_key("shop"), keys.has_key("other")) == (True, False)


def test_commands_create_rotate_and_revoke_keys(path):
    first = run(path, "create", "ops", "--role", "admin", "--tenant", "*").stdout.strip()
    assert first not in path.read_text()
    assert path.stat().st_mode & 0o777 == 0o600
    second = run(path, "rotate", "ops").stdout.strip()
    assert [caller(path, key).roles for key in (first, second)] == [ALL_ROLES, ALL_ROLES]
    assert run(path, "list").stdout.count("ops") == 2
    assert run(path, "revoke", "ops", "--old").exit_code == 0
    assert (caller(path, first), caller(path, second).name) == (None, "ops")
    assert run(path, "revoke", "ops").exit_code == 0
    assert caller(path, second) is None
    third = run(path, "create", "null", "--role", "check", "--tenant", "no").stdout.strip()
    assert "no" in caller(path, third).tenants


def test_commands_keep_comments_and_other_entries(path):
    path.write_text(FILE)
    assert run(path, "create", "ops", "--role", "read", "--tenant", "acme").exit_code == 0
    assert run(path, "revoke", "ops").exit_code == 0
    assert path.read_text().strip() == FILE.strip()


@pytest.mark.parametrize(
    ("text", "arguments", "message"),
    [
        (FILE, ["create", "shop", "--role", "check", "--tenant", "a"], "already has a key 'shop'"),
        (FILE, ["create", "a b", "--role", "check", "--tenant", "a"], "got 'a b'"),
        (FILE, ["create", "new", "--role", "check", "--tenant", "a,b"], "got 'a,b'"),
        (FILE, ["revoke", "shopp"], "has no key 'shopp'"),
        (f"[{{name: a, sha256: {DIGEST}, roles: check, tenants: t}}]", ["rotate", "a"], "cannot edit this layout"),
    ],
)
def test_a_failed_command_changes_nothing(path, text, arguments, message):
    path.write_text(text)
    result = run(path, *arguments)
    assert (result.exit_code, result.stdout, path.read_text()) == (1, "", text)
    assert message in result.stderr
