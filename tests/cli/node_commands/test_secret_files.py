"""A file with a key, given in place of another file, is never quoted."""

import json
from pathlib import Path

import pytest

SECRET = "hush0hush1hush2hush3hush4hush5hush6hush7hus"
ENTRY = {"key": SECRET, "name": "shop", "roles": ["check"], "tenants": ["*"]}
FILES = {
    "shop.key": f"rw_{SECRET}\n",
    "two.key": f"rw_{SECRET}\nrw_{SECRET.upper()}\n",
    "gossip.key": f"7{SECRET[:20]}+/{SECRET[20:]}=\n",
    "node.pem": f"-----BEGIN PRIVATE KEY-----\n{SECRET}\n{SECRET}==\n-----END PRIVATE KEY-----\n",
    "keys.yaml": f"- key: {SECRET}\n  name: shop\n  roles: [check]\n  tenants: ['*']\n",
    "keys": f"# the shop\n- name: shop\n  key: {SECRET}\n  roles: [check]\n  tenants: ['*']\n",
    "keys.json": json.dumps([ENTRY]),
}
WITH_NODE = (
    "bench checks FILE",
    "check -",
    "data write -",
    "data apply --write -",
    "schema write FILE",
    "import FILE",
    "import -",
    "compare FILE",
    "replay FILE --schema schema.perm",
    "reconcile app.db --queries FILE",
    "check doc:1#view@user:ann --tls-ca FILE",
    "check doc:1#view@user:ann --tls-cert FILE --tls-key FILE",
)
WITHOUT_NODE = {
    "validate FILE": 2,
    "coverage FILE": 2,
    "ast FILE": 1,
    "schema format FILE": 2,
    "schema types FILE --language go": 2,
    "bench compare FILE FILE": 1,
    "config --config FILE": 1,
}


@pytest.mark.slow
@pytest.mark.parametrize("command", [*WITH_NODE, *WITHOUT_NODE])
def test_no_output_has_the_key(run, ringward, command, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("schema.perm").write_text("entity user {}")
    for name, text in FILES.items():
        Path(name).write_text(text)
        words = command.replace("FILE", name).split()
        result = ringward(*words, stdin=text, code=2) if command in WITH_NODE else run(*words, stdin=text)
        assert result.exit_code == WITHOUT_NODE.get(command, 2), result.output
        assert "hush" not in result.output
    assert {path.name for path in tmp_path.iterdir() if "hush" in path.read_text()} == FILES.keys()


@pytest.mark.parametrize("name", ["shop.key", "keys.yaml"])
def test_a_key_is_not_named_as_a_column(ringward, name):
    assert "hush" not in ringward("import", "-", "--row=document:{id}#owner@user:ann", stdin=FILES[name], code=2).output


def test_a_table_of_one_long_id_is_still_imported(ringward):
    ringward("import", "-", "--columns=id", "--row=document:{id}#owner@user:ann", stdin=SECRET)
    ringward("check", f"document:{SECRET}#owner@user:ann")


def test_a_table_of_several_long_ids_is_still_imported(ringward):
    ringward("import", "-", "--columns=id", "--row=document:{id}#owner@user:ann", stdin=f"{SECRET}\n{SECRET}2")
    ringward("check", f"document:{SECRET}2#owner@user:ann")
