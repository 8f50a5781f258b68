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
        ("server.http: {enabled: false, console: true}", "server.http.console: ignored, since server.http.enabled"),
        ("logger.level: info\nlogger: {Level: debug}", "FILE:1: logger.level: ignored, since FILE:2 sets it again"),
        (
            f"authn: {{enabled: true, method: preshared, preshared.keys: {KEY}, oidc.audience: a}}",
            "authn.oidc.audience: ignored, since authn.method is preshared",
        ),
        (
            f"authn: {{enabled: true, method: oidc, preshared.keys: {KEY}, oidc: {{issuer: https://a, audience: a}}}}",
            "authn.preshared.keys: clients cannot use them",
        ),
    ],
)
def test_a_setting_without_effect_is_named_once(tmp_path, text, warning):
    (found,) = warnings_of(tmp_path, text)
    assert warning in found


@pytest.mark.parametrize("text", ["metrics: {enabled: true, port: 9000}", "metrics: {enabled: false, port: 9464}"])
def test_a_setting_in_use_or_at_its_default_causes_no_warning(tmp_path, text):
    assert warnings_of(tmp_path, text) == []
