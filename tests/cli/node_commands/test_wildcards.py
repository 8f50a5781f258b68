"""Wildcards in commands: lookups, schemas, backups, validation files and warnings."""

import pytest

SCHEMA = """entity doc {
  relation banned @user
  relation viewer @user @user:*

  permission view = viewer not banned
}

entity user {}
"""
TRAP = """
entity user { attribute admin boolean  permission is_admin = admin }
entity doc { relation viewer @user @user:*  relation banned @user  relation owner @user
  permission view = viewer not banned  permission manage = owner.is_admin }
"""
PLAIN_ID = "doc:1#owner@user:* names one user with the id *, not every user"


@pytest.fixture
def public(ringward):
    assert not ringward("schema", "write", "-", stdin=SCHEMA).stderr
    assert "warning" not in ringward("data", "write", "doc:1#viewer@user:*", "doc:2#viewer@user:ann").stderr
    return ringward


def test_lookup_prints_the_wildcard_with_its_exceptions(public):
    assert public("lookup", "doc:1#view@user").output == "user:*\n"
    public("data", "write", "doc:1#banned@user:eve")
    assert public("lookup", "doc:1#view@user").output == "user:*\nexcept user:eve\n"
    assert public("lookup", "doc:2#view@user").output == "user:ann\n"


def test_lookup_warns_of_an_ordinary_id_that_looks_like_everyone(ringward):
    ringward("data", "write", "team:a#member@user:*")
    found = ringward("lookup", "team:a#member@user")
    assert found.stdout == "user:*\n"
    assert "does not mean everyone" in found.stderr


def test_schema_commands_keep_and_compare_wildcards(public):
    assert public("schema", "read").output == SCHEMA
    lost = public("schema", "diff", "-", stdin=SCHEMA.replace(" @user:*", ""), code=1)
    assert "orphaned: 1 stored relationships doc#viewer@user:*" in lost.stdout
    only = public("schema", "diff", "-", stdin=SCHEMA.replace("@user @user:*", "@user:*"), code=1)
    assert "orphaned: 1 stored relationships doc#viewer@user, such as doc:2#viewer@user:ann" in only.stdout


def test_writes_warn_about_a_star_that_is_or_was_a_plain_id(public):
    assert "would ban nobody" in public("data", "write", "doc:1#banned@user:*", code=2).stderr
    assert "doc#manage: owner.is_admin allows any subject" in public("schema", "write", "-", stdin=TRAP).stderr
    assert PLAIN_ID in public("data", "write", "doc:1#owner@user:*").stderr
    assert PLAIN_ID in public("data", "apply", "--write", "doc:1#owner@user:*").stderr
    assert PLAIN_ID in public("schema", "write", "-", stdin=TRAP).stderr
    public("check", "doc:1#owner@user:ann", code=1)
    wider = SCHEMA.replace("  permission", "  relation owner @user:*\n  permission")
    declared = public("schema", "write", "-", "--revive-grants", stdin=wider)
    assert "such as doc:1#owner@user:* stand for every user" in declared.stderr
    public("check", "doc:1#owner@user:ann")


def test_a_backup_keeps_wildcards(public, run, address, tmp_path):
    public("export", str(tmp_path / "backup.jsonl"))
    for words in (("import", str(tmp_path / "backup.jsonl")), ("check", "doc:1#view@user:stranger")):
        result = run(*words, "--address", address, "--tenant", "restored-wildcards")
        assert result.exit_code == 0, result.output


def test_validate_asserts_exceptions_and_warns(run, tmp_path):
    def validate(expected):
        (tmp_path / "test.yaml").write_text(f"""
schema: {TRAP.replace(chr(10), " ")!r}
relationships: ["doc:1#viewer@user:*", "doc:1#banned@user:eve", "doc:1#owner@user:*"]
scenarios:
  - subject_filters: [{{entity: "doc:1", subject_reference: user, assertions: {{view: {expected}}}}}]
""")
        return run("validate", str(tmp_path / "test.yaml"))

    passed = validate("{everyone_except: [eve]}")
    assert passed.exit_code == 0, passed.output
    assert f"test.yaml:3: {PLAIN_ID}" in passed.stderr
    assert "owner.is_admin allows any subject" in passed.stderr
    failed = validate("{everyone_except: []}")
    assert (failed.exit_code, "actual:   everyone except [eve]" in failed.output) == (1, True)
    assert "the one key everyone_except" in validate("{except: [eve]}").stderr
    assert '"user:*"' in run("ast", str(tmp_path / "test.yaml")).output
