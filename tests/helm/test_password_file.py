"""A password file reaches each container that logs in with it, and no other. tests/kubernetes rotates it."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
import yaml

from tests.support.chart import CHART, Object, Refused, Rendered, container, environment, notes_of, rendered

pytestmark = pytest.mark.extended

JOB: Object = {"database__uri": "postgres://app@db/ringward", "migrations__by": "job"}
SECRET: Object = {"database__passwordFileSecret": {"name": "2024", "key": "no"}}
SHARED: Object = {
    "database__passwordFile": "/token/db",
    "extraSidecars": [{"name": "refresher", "image": "a", "volumeMounts": [{"name": "token", "mountPath": "/out"}]}],
    "extraVolumeMounts": [{"name": "token", "mountPath": "/token"}],
    "extraVolumes": [{"name": "token", "emptyDir": {}}],
}
INJECT = {"vault.hashicorp.com/agent-inject": "true"}
VAULT: Object = {
    "database__passwordFile": "/vault/secrets/db",
    "injectedFolders": ["/vault/secrets"],
    "migrations__podAnnotations": INJECT,
    "podAnnotations": INJECT | {"vault.hashicorp.com/agent-init-first": "true"},
}
STORE = {"name": "store"}


def logins(release: Rendered) -> list[tuple[Object, Object]]:
    """The node, the wait for the migration and the migration, each with its pod."""
    job = release.one("Job")["spec"]["template"]["spec"]
    return [(release.node, release.pod), (container(release.pod, "migrated"), release.pod), (job["containers"][0], job)]


def path_in(it: Object) -> str | None:
    return environment(it).get("RINGWARD_DATABASE_PASSWORD_FILE", {}).get("value")


def secret_of(it: Object, pod: Object) -> tuple[str, str] | None:
    """The Secret and the key that a container's password file shows."""
    if not (path := path_in(it)):
        assert "password" not in str(pod["volumes"])
        return None
    (mount,) = (mount for mount in it["volumeMounts"] if mount["mountPath"] == str(Path(path).parent))
    assert "subPath" not in mount
    (secret,) = (volume["secret"] for volume in pod["volumes"] if volume["name"] == mount["name"])
    (key,) = (item["key"] for item in secret["items"] if item["path"] == Path(path).name)
    return secret["secretName"], key


@pytest.mark.parametrize(
    ("migrations", "of_job"),
    [
        ({}, ("2024", "no")),
        ({"migrations__uriSecret__name": "owner"}, None),
        ({"migrations__uriSecret__name": "owner", "migrations__passwordFileSecret__name": "a"}, ("a", "password")),
    ],
)
def test_each_container_gets_the_secret_of_its_own_user(migrations: Object, of_job: tuple[str, str] | None) -> None:
    release = rendered(**JOB, **SECRET, **migrations)
    assert [secret_of(*it) for it in logins(release)] == [("2024", "no"), ("2024", "no"), of_job]


@pytest.mark.parametrize("values", [SHARED, VAULT])
def test_a_path_reaches_the_node_and_the_migration(values: Object) -> None:
    assert {path_in(it) for it, _ in logins(rendered(**JOB, **values))} == {values["database__passwordFile"]}


def test_the_secret_may_be_an_external_one() -> None:
    def release(version: str) -> Rendered:
        secrets = {"2024": {"no": {"key": "prod/db", "version": version}}}
        return rendered(**JOB, **SECRET, externalSecrets={"store": STORE, "secrets": secrets})

    spec = release("1").one("ExternalSecret")["spec"]
    assert secret_of(release("1").node, release("1").pod) == (spec["target"]["name"], spec["data"][0]["secretKey"])
    assert release("1").one("Deployment") == release("2").one("Deployment")


def test_notes_find_nothing_wrong_with_a_password_file(tmp_path: Path) -> None:
    assert notes_of("three-az", tmp_path / "a", **VAULT) == notes_of("three-az", tmp_path / "b")


@pytest.mark.parametrize(
    ("values", "said"),
    [
        (SECRET | SHARED, "database: give passwordFile or passwordFileSecret, not both"),
        (SECRET | {"database__passwordSecret__name": "a"}, "passwordFileSecret: database.passwordSecret gives a"),
        (SHARED | {"extraEnv": [{"name": "PGPASSWORD"}]}, "passwordFile: PGPASSWORD in extraEnv gives a password too"),
        (SECRET | {"database__uri": "postgres://db/a?passfile=/a"}, "passfile in database.uri gives a password too"),
        (SECRET | {"extraEnv": [{"name": "RINGWARD_DATABASE_PASSWORD_FILE"}]}, "is already set by the chart"),
        (SECRET | {"database__engine": "sqlite"}, "only postgres takes a password, and the engine is sqlite"),
        (
            SECRET | {"externalSecrets": {"store": STORE, "secrets": {"2024": {"uri": {"key": "a"}}}}},
            'externalSecrets.secrets.2024 has no key "no"',
        ),
        ({"migrations__passwordFileSecret__name": "a"}, "is for a Job with a user of its own"),
        ({"config__database__password_file": "/a"}, "'password_file' not allowed"),
        ({"database__passwordFile": "db"}, '"db" is relative'),
        ({"database__passwordFile": "/etc/ringward/db"}, "is in none of extraVolumeMounts"),
        (SHARED | {"database__passwordFile": "/tokens/db"}, "is in none of extraVolumeMounts"),
        (SHARED | {"extraSidecars": []}, "is in the empty volume token"),
        (
            SHARED | {"extraVolumeMounts": [{"name": "token", "mountPath": "/token/db", "subPath": "db"}]},
            "is mounted with subPath",
        ),
        (VAULT | {"injectedFolders": []}, "list its folder in injectedFolders"),
        (VAULT | {"podAnnotations": INJECT}, "add vault.hashicorp.com/agent-init-first"),
        (VAULT | {"migrations__podAnnotations": {}}, "repeat Vault's annotations here"),
    ],
)
def test_values_that_give_no_password_or_two_are_refused(values: Object, said: str) -> None:
    with pytest.raises(Refused) as refused:
        rendered(**JOB | values)
    assert said in str(refused.value)


def test_the_examples_of_the_readme_render() -> None:
    section = (CHART / "README.md").read_text().partition("### Rotating database passwords")[2].partition("\n## ")[0]
    examples = [yaml.safe_load(block) for block in re.findall(r"```yaml\n(.*?)```", section, re.DOTALL)]
    paths = [path_in(rendered(**values).node) for values in examples]
    assert paths == ["/database-password/password", "/token/password", "/vault/secrets/password"]
