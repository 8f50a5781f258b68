"""A setting that has no effect causes a warning."""

import pytest

from ringward.config.loading import load_configuration

KEY = "long-enough-to-be-a-key"


def warnings_of(tmp_path, text):
    (file := tmp_path / "node.yaml").write_text(text)
    configuration = load_configuration(flags={"server.host": ["localhost"]}, file=file, environment={})
    assert not configuration.problems
    return [warning.replace(str(file), "FILE") for warning in configuration.warnings]


@pytest.mark.parametrize(
    ("text", "warning"),
    [
        ("metrics: {port: 9000}", "FILE:1: metrics.port: ignored, since metrics.enabled is false"),
        ("database.garbage_collection.window: 1h", "since database.garbage_collection.enabled is false"),
        (
            "decisions: {keep: 1h, mask: [a]}",
            "decisions.keep, decisions.mask: ignored, since decisions.enabled is false",
        ),
        ("decisions: {enabled: true, keep: 1h}", "decisions.keep: ignored, since decisions.sink is file"),
        ("decisions.keep_slow: true", "FILE:1: decisions.keep_slow: ignored, since decisions.enabled is false"),
        ("decisions.keep_slow: true\nlogger.slow_calls: 0s", "keep_slow: ignored, since decisions.enabled is false"),
        (
            "decisions: {enabled: true, keep_slow: true}\nlogger.slow_calls: 0s",
            "FILE:1: decisions.keep_slow: ignored, since logger.slow_calls is 0s",
        ),
        ("server.http: {enabled: false, console: true}", "server.http.console: ignored, since server.http.enabled"),
        ("tracer.sample_ratio: 0.01", "FILE:1: tracer.sample_ratio: ignored, since tracer.enabled is false"),
        ("meter.interval: 10", "meter.interval: ignored, since meter.enabled is false"),
        ("logger: {level: debug, protocol: grpc}", ": logger.protocol: ignored, since logger.enabled is false"),
        ("distributed.forward: all", "distributed.forward: ignored, since distributed.enabled is false"),
        ("authn: {enabled: false, method: preshared}", "authn.method: ignored, since authn.enabled is false"),
        ("authn: {enabled: false, oidc.audience: a}", "authn.oidc.audience: ignored, since authn.enabled is false"),
        ("tracer: {endpoint: localhost:4318, sample_ratio: 0.01}", "tracer.enabled is false: nothing is sent"),
        ("distributed: {address: localhost:5000, zone: a}", "distributed.enabled is false: this node is alone"),
        (f"authn: {{enabled: false, preshared.keys: {KEY}}}", "authn.enabled is false: EVERYBODY MAY ASK"),
        ("logger.level: info\nlogger: {Level: debug}", "FILE:1: logger.level: ignored, since FILE:2 sets it again"),
        (
            f"authn: {{enabled: true, method: preshared, preshared.keys: {KEY}, oidc.audience: a}}",
            "authn.oidc.audience: ignored, since authn.method is preshared",
        ),
        (
            (
                f"authn: {{method: oidc, preshared.keys: {KEY},"
                " oidc: {issuer: https://a, audience: a, roles: check, tenants: t1}}"
            ),
            "authn.preshared.keys: clients cannot use them",
        ),
    ],
)
def test_a_setting_without_effect_is_named_once(tmp_path, text, warning):
    (found,) = warnings_of(tmp_path, text)
    assert warning in found


@pytest.mark.parametrize(
    "text",
    [
        "metrics: {enabled: true, port: 9000}",
        "metrics: {enabled: false, port: 9464}",
        "decisions: {enabled: true, sink: file, keep_slow: true}",
        "distributed.warm_up: 5s",  # also limits the preload of a single node
        "decisions: {enabled: true, sink: otlp}\nlogger: {endpoint: localhost:4317, protocol: grpc}",
    ],
)
def test_a_setting_in_use_or_at_its_default_causes_no_warning(tmp_path, text):
    assert warnings_of(tmp_path, text) == []


def test_otel_variables_that_a_platform_gives_every_program_cause_no_warning(tmp_path):
    (file := tmp_path / "node.yaml").write_text("server.host: localhost")
    environment = {"OTEL_SERVICE_NAME": "shop", "OTEL_TRACES_SAMPLER": "always_on"}
    assert not load_configuration(flags={}, file=file, environment=environment).warnings
