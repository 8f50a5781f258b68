"""Whether callers must authenticate, and where a node listens, if the user has not said so."""

from pathlib import Path

import pytest

from ringward.auth.settings import OidcSettings, PresharedSettings
from ringward.config.loading import load_configuration, node_settings

KEY = "a-key-of-some-length"
KEYS = {"authn.preshared.keys": KEY}
OIDC = {
    "authn.oidc.issuer": "https://login.example.com",
    "authn.oidc.audience": "api",
    "authn.oidc.roles": "check",
    "authn.oidc.tenants": "*",
}
CLUSTER = {
    "distributed.enabled": "true",
    "distributed.address": "static://a:5000",
    "distributed.cluster_key": "the-key-of-the-nodes",
    "database.uri": "postgres://db/ringward",
}
IMAGE = {"RINGWARD_SERVER_DEFAULT_HOST": "::"}


def certificates(port):
    return {f"server.{port}.tls.{name}": "true" for name in ("enabled", "cert", "key", "client_ca")}


def load(given, environment=None, file=None):
    flags = {key: [text] for key, text in given.items()}
    environment = {"HOME": "/home/me", **(environment or {})}
    return load_configuration(flags=flags, file=file, environment=environment, folder=Path("/nonexistent"))


@pytest.mark.parametrize(
    ("given", "host"),
    [
        ({}, "127.0.0.1"),
        ({"server.host": ""}, "127.0.0.1"),
        (KEYS | {"authn.enabled": "false"}, "127.0.0.1"),
        ({f"server.grpc.tls.{name}": "true" for name in ("enabled", "cert", "key")}, "127.0.0.1"),
        ({"server.host": "::"}, "::"),
        ({"server.host": "10.0.0.1"}, "10.0.0.1"),
        (KEYS, ""),
        (OIDC, ""),
        (certificates("grpc") | certificates("http"), ""),
        (certificates("grpc") | {"server.http.enabled": "false"}, ""),
    ],
)
def test_a_node_without_authentication_listens_on_loopback_unless_a_host_is_named(given, host):
    settings = node_settings(load(given | {"metrics.enabled": "true"}))
    assert (settings.host, settings.operations.host) == (host, host)


def test_the_default_host_of_an_image_yields_to_every_source(tmp_path):
    file = tmp_path / "config.yaml"
    file.write_text("server: {host: 10.0.0.1}")
    assert node_settings(load({}, IMAGE)).host == "::"
    assert node_settings(load({}, IMAGE, file)).host == "10.0.0.1"
    assert node_settings(load({}, IMAGE | {"PERMIFY_SERVER_HOST": "10.0.0.2"})).host == "10.0.0.2"


@pytest.mark.parametrize("environment", [{}, IMAGE], ids=["plain", "image"])
@pytest.mark.parametrize("given", [{}, {"server.host": ""}, {"authn.enabled": "false"}])
def test_a_member_of_a_cluster_needs_authentication_or_a_host(given, environment):
    (problem,) = load(CLUSTER | given, environment).problems
    assert problem.startswith("server.host: must be given")
    assert not load(CLUSTER | given | {"server.host": "::"}, environment).problems
    assert not load(CLUSTER | KEYS, environment).problems


@pytest.mark.parametrize("given", [{}, {"server.host": "::"}, {"authn.enabled": "false"}])
@pytest.mark.parametrize(("closed", "left_open"), [("grpc", "http"), ("http", "grpc")])
def test_client_certificates_on_one_port_do_not_leave_the_other_open(closed, left_open, given):
    (problem,) = load(certificates(closed) | given).problems
    assert problem.startswith(f"server.{left_open}.tls.client_ca: must be given")
    assert not load(certificates(closed) | KEYS).problems
    assert not load(certificates(closed) | {"server.host": "::", "authn.enabled": "false"}).problems


def test_metrics_and_peers_can_listen_elsewhere_than_clients():
    given = {"server.host": "127.0.0.1", "metrics.enabled": "true", "metrics.host": "::", "distributed.host": "0.0.0.0"}
    settings = node_settings(load(CLUSTER | given))
    assert (settings.host, settings.operations.host, settings.cluster.host) == ("127.0.0.1", "::", "0.0.0.0")


@pytest.mark.parametrize(
    ("given", "kind"),
    [
        (KEYS, PresharedSettings),
        ({"authn.keys_file": "keys.yaml"}, PresharedSettings),
        ({"insight.keys": KEY}, PresharedSettings),
        (OIDC, OidcSettings),
        (OIDC | {"authn.keys_file": "keys.yaml"}, OidcSettings),
    ],
)
def test_keys_that_are_given_are_required_unless_authentication_is_turned_off(given, kind):
    assert isinstance(node_settings(load(given)).auth, kind)
    assert node_settings(load(given | {"authn.enabled": "false"})).auth is None


def test_keys_and_an_issuer_need_a_method():
    (problem,) = load(KEYS | OIDC).problems
    assert problem.startswith("authn.method: must be given, since there are both")


@pytest.mark.parametrize(
    "name",
    [
        "RINGWARD_AUTHN_PRESHARED_KEYS",
        "PERMIFY_AUTHN_PRESHARED_KEYS",
        "RINGWARD_AUTHN_PRESHARED_KEY",
        "RINGWARD_AUTHN_KEYS_FILE",
        "RINGWARD_AUTHN_OIDC_ISSUER",
        "RINGWARD_AUTHN_ENABLED",
        "RINGWARD_INSIGHT_KEYS",
        "RINGWARD_GRPC_TLS_CLIENT_CA_PATH",
    ],
)
def test_an_empty_variable_does_not_leave_a_node_open(name):
    (problem,) = load({}, IMAGE | {name: " "}).problems
    assert problem.startswith(f"{name}: ")


@pytest.mark.parametrize(
    "text", ["authn:", "authn: {enabled: }", "authn: {preshared: {keys: }}", "authn: {preshared: {keys: []}}"]
)
def test_an_empty_line_of_the_file_does_not_leave_a_node_open(tmp_path, text):
    file = tmp_path / "config.yaml"
    file.write_text(text)
    (problem,) = load({}, IMAGE, file).problems
    assert problem.startswith(f"{file}:1: authn")
    assert not load({"authn.enabled": "false"}, IMAGE, file).problems
    assert not load({"authn.keys_file": "keys.yaml"}, IMAGE, file).problems


@pytest.mark.parametrize(
    "variables",
    [{"RINGWARD_AUTHN_METHOD": "preshared"}, {"PERMIFY_AUTHN_PRESHARED_KEY": KEY}, {"PERMIFY_AUTH_KEYS": KEY}],
)
def test_a_key_that_was_meant_but_is_missing_stops_the_start(variables):
    (problem,) = load({}, IMAGE | variables).problems
    assert "auth" in problem.lower()


def test_oidc_needs_the_tenants_of_tokens():
    given = OIDC | {"authn.oidc.tenants": ""}
    for configuration in (load(given), load(given, {"RINGWARD_AUTHN_OIDC_TENANTS_CLAIM": ""})):
        (problem,) = configuration.problems
        assert "authn.oidc.tenants_claim: must be given" in problem
    assert node_settings(load(given | {"authn.oidc.tenants_claim": "org"})).auth.tenants_claim == "org"


def test_an_empty_database_uri_does_not_select_a_local_file():
    for configuration in (load({"database.uri": ""}), load({}, {"RINGWARD_DATABASE_URI": ""})):
        (problem,) = configuration.problems
        assert "database.uri: is empty" in problem
    assert not load({"database.uri": "", "database.engine": "sqlite"}).problems
    assert not load({"database.uri": "", "database.writer.uri": "postgres://db/ringward"}).problems


def test_an_empty_variable_yields_to_the_keys_in_the_file(tmp_path):
    file = tmp_path / "config.yaml"
    file.write_text(f"authn: {{preshared: {{keys: [{KEY}]}}}}")
    assert node_settings(load({}, {"RINGWARD_AUTHN_PRESHARED_KEYS": ""}, file)).auth == PresharedSettings((KEY,))


PLACEHOLDERS = [
    "${HUSH}",
    "${hush:-x}",
    "$HUSH_HUSH",
    "$(HUSH)",
    "{{ hush }}",
    "%HUSH%",
    "<hush>",
    "__HUSH__",
    "pre-${HUSH}",
]


@pytest.mark.parametrize("placeholder", PLACEHOLDERS)
@pytest.mark.parametrize(
    ("key", "others"),
    [
        ("authn.preshared.keys", {}),
        ("insight.keys", KEYS),
        ("distributed.cluster_key", CLUSTER | KEYS),
        ("profiler.token", {"profiler.enabled": "true"}),
        ("database.uri", {}),
        ("database.uri", {"database.engine": "postgres"}),
        ("database.writer.uri", {"database.engine": "postgres"}),
        ("database.writer.uri", {}),
    ],
)
def test_an_unfilled_placeholder_stops_the_start(key, others, placeholder):
    (problem,) = load(others | {key: placeholder}).problems
    assert f"{key}: is an unfilled placeholder" in problem
    assert "hush" not in problem.lower()


@pytest.mark.parametrize(
    "given",
    [
        {"authn.preshared.keys": f"{KEY},${{HUSH}}"},
        {"database.uri": "postgres://app:${PASSWORD}@db/ringward"},
        {"database.uri": "$DATA_DIR/ringward.db"},
    ],
)
def test_a_placeholder_in_a_part_of_a_value_stops_the_start(given):
    (problem,) = load(given).problems
    assert "placeholder" in problem


@pytest.mark.parametrize(
    "reference",
    [
        "@Microsoft.KeyVault(SecretUri=https://hush.example/secrets/key/)",
        "@microsoft.keyvault(VaultName=hush;SecretName=key)",
        "@Microsoft.AppConfiguration(Endpoint=https://hush.example; Key=key)",
        "keyvaultref:https://hush.example/secrets/key",
        "secretref:hush",
        "hush@azurekeyvault",
        "arn:aws:secretsmanager:eu-west-1:111122223333:secret:hush",
        "arn:aws-cn:ssm:cn-north-1:111122223333:parameter/hush",
        "{{resolve:secretsmanager:hush}}",
        "projects/shop/secrets/hush/versions/latest",
        "sm://shop/hush",
        "berglas://shop/hush",
        "vault:secret/data/hush#key",
        "ref+vault://secret/hush#/key",
        "op://shop/hush/password",
        "/run/secrets/hush",
        "file:///var/run/secrets/hush",
        "ENC[hush]",
        "{cipher}hush",
        "((hush.key))",
        "${{ secrets.HUSH }}",
    ],
)
def test_an_unresolved_reference_to_a_secret_is_neither_a_key_nor_a_database(reference):
    for key in ("authn.preshared.keys", "database.uri"):
        (problem,) = load({key: reference}).problems
        assert f"{key}: is an unfilled placeholder" in problem
        assert "hush" not in problem.lower()


@pytest.mark.parametrize(
    "key", ["vault-2026:Zq8mPx4LwT", "$2b$12$KIXQeYyJ5lB0r9Yl", "$x7GqLm2ZpR9vTw4K", "p%4{z}<9>$-long-enough"]
)
def test_a_key_with_symbols_is_no_placeholder(key):
    assert node_settings(load({"authn.preshared.keys": key})).auth == PresharedSettings((key,))
