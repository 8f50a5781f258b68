"""The standard OTEL_* variables as a source of settings. Nothing is sent here."""

import pytest

from ringward.config.loading import load_configuration, node_settings
from ringward.telemetry.destinations import Wire
from ringward.telemetry.otel_environment import OtelEnvironment
from ringward.telemetry.sampling import Sampler

COLLECTOR = {"OTEL_EXPORTER_OTLP_ENDPOINT": "http://collector.invalid:4318"}
TRACING = {**COLLECTOR, "OTEL_TRACES_EXPORTER": "otlp"}


@pytest.fixture
def load(tmp_path):
    def load(environment, **flags):
        given = {f"tracer.{name}": [text] for name, text in flags.items()}
        configuration = load_configuration(flags=given, file=None, environment=environment, folder=tmp_path)
        assert configuration.problems == ()
        return node_settings(configuration).telemetry, [line for line in configuration.warnings if "OTEL" in line]

    return load


def test_variables_alone_configure_all_signals(load):
    more = {"OTEL_METRICS_EXPORTER": "otlp", "OTEL_LOGS_EXPORTER": "otlp", "OTEL_METRIC_EXPORT_INTERVAL": "1500"}
    found, warnings = load({**TRACING, **more, "OTEL_SERVICE_NAME": "shop"})
    signals = (found.traces, found.metrics, found.logs)
    assert [each.destination.address.rpartition("4318")[2] for each in signals] == [
        "/v1/traces",
        "/v1/metrics",
        "/v1/logs",
    ]
    assert ({each.service_name for each in signals}, found.metrics.interval_s, warnings) == ({"shop"}, 2, [])


@pytest.mark.parametrize(
    "environment",
    [COLLECTOR, {**TRACING, "OTEL_SDK_DISABLED": "true"}, {**COLLECTOR, "OTEL_TRACES_EXPORTER": "none"}],
)
def test_nothing_is_sent_unless_an_exporter_is_named(load, environment):
    found, warnings = load(environment)
    assert (found.traces, found.metrics, found.logs, warnings) == (None, None, None, [])


def test_there_is_no_default_endpoint(load):
    found, warnings = load({"OTEL_TRACES_EXPORTER": "otlp"})
    assert (found.traces, warnings) == (None, ["OTEL_TRACES_EXPORTER: nothing is sent, since no endpoint is given"])


def test_settings_win(load):
    theirs = {
        **TRACING,
        "OTEL_EXPORTER_OTLP_PROTOCOL": "grpc",
        "OTEL_SERVICE_NAME": "a",
        "OTEL_TRACES_SAMPLER": "always_off",
    }
    traces = load(theirs, endpoint="ours.invalid:1", service_name="ringward", sampler="parent")[0].traces
    assert (traces.destination.address, traces.service_name) == ("https://ours.invalid:1/v1/traces", "ringward")
    assert traces.sampler is Sampler.PARENT
    assert load(TRACING, enabled="false")[0].traces is None
    assert load({**COLLECTOR, "OTEL_SDK_DISABLED": "true"}, enabled="true")[0].traces


def test_variables_of_a_signal_win_over_general_ones(load):
    own = {"ENDPOINT": "own.invalid:1", "PROTOCOL": "grpc", "INSECURE": "true"}
    found, _ = load({**TRACING, **{f"OTEL_EXPORTER_OTLP_TRACES_{name}": text for name, text in own.items()}})
    to = found.traces.destination
    assert (to.wire, to.address, to.is_encrypted) == (Wire.OTLP_GRPC, "own.invalid:1", False)


def test_zipkin(load):
    found, _ = load({"OTEL_TRACES_EXPORTER": "zipkin", "OTEL_EXPORTER_ZIPKIN_ENDPOINT": "http://z.invalid/spans"})
    assert (found.traces.destination.wire, found.traces.destination.address) == (Wire.ZIPKIN, "http://z.invalid/spans")


@pytest.mark.parametrize(
    ("name", "argument", "expected", "warned"),
    [
        ("parentbased_traceidratio", "1e-3", (Sampler.PARENT, 0.001), 0),
        ("parentbased_always_off", "", (Sampler.PARENT, 0), 0),
        ("TraceIdRatio", "7", (Sampler.RATIO, 1), 1),
        ("xray", "0.5", (Sampler.PARENT, 1), 1),
    ],
)
def test_samplers(load, name, argument, expected, warned):
    found, warnings = load({**TRACING, "OTEL_TRACES_SAMPLER": name, "OTEL_TRACES_SAMPLER_ARG": argument})
    assert ((found.traces.sampler, found.traces.sample_ratio), len(warnings)) == (expected, warned)


@pytest.mark.parametrize(
    ("exporters", "is_sent", "ignored"),
    [
        ("otlp,console", True, "console"),
        (" Console , OTLP,otlp,", True, "console"),
        ("otlp,zipkin", True, "zipkin"),
        ("otlp,none", False, "otlp"),
        ("console", False, "console"),
    ],
)
def test_the_first_known_exporter_of_a_list_is_used(load, exporters, is_sent, ignored):
    found, (warning,) = load({**COLLECTOR, "OTEL_TRACES_EXPORTER": exporters})
    assert (found.traces is not None, repr(ignored) in warning) == (is_sent, True)


@pytest.mark.parametrize("own", ["", " ", "carrier-pigeon"])
def test_an_empty_or_invalid_variable_of_a_signal_leaves_the_general_one(load, own):
    protocols = {"OTEL_EXPORTER_OTLP_PROTOCOL": "GRPC", "OTEL_EXPORTER_OTLP_TRACES_PROTOCOL": own}
    found, warnings = load({**TRACING, **protocols})
    assert (found.traces.destination.wire, len(warnings)) == (Wire.OTLP_GRPC, bool(own.strip()))


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("OTEL_SDK_DISABLED", "1"),
        ("OTEL_EXPORTER_OTLP_COMPRESSION", "zip"),
        ("OTEL_EXPORTER_OTLP_LOGS_TIMEOUT", "10s"),
        ("OTEL_EXPORTER_ZIPKIN_TIMEOUT", "nan"),
        ("OTEL_BSP_SCHEDULE_DELAY", "-1"),
        ("OTEL_BLRP_MAX_QUEUE_SIZE", "0"),
        ("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", "9" * 30),
        ("OTEL_SPAN_ATTRIBUTE_VALUE_LENGTH_LIMIT", "1.5"),
    ],
)
def test_an_invalid_value_is_ignored_with_a_warning_that_names_it(load, name, text):
    found, (warning,) = load({**TRACING, name: text})
    assert found.traces
    assert warning.startswith(f"{name}: ignored: expected")
    assert warning.endswith(repr(text))


def test_an_export_interval_of_zero_is_the_shortest(load):
    found, warnings = load({**COLLECTOR, "OTEL_METRICS_EXPORTER": "otlp", "OTEL_METRIC_EXPORT_INTERVAL": "0"})
    assert (found.metrics.interval_s, warnings) == (1, [])


@pytest.mark.parametrize(("text", "seconds"), [("", 10), ("2500", 2.5), ("30", 30), ("0.5", 0.5), ("0", 2_147_483.647)])
def test_timeouts_are_milliseconds_unless_they_are_small(text, seconds):
    assert OtelEnvironment({"OTEL_EXPORTER_OTLP_TIMEOUT": text}).timeout_s("OTEL_EXPORTER_OTLP_TIMEOUT") == seconds


@pytest.mark.parametrize(
    ("variables", "flags", "limit"),
    [
        ({}, {}, 100),
        ({}, {"sampler": "parent"}, 0),
        ({}, {"sample_ratio": "1"}, 0),
        ({"OTEL_TRACES_SAMPLER": "always_on"}, {}, 0),
        ({"OTEL_TRACES_SAMPLER": "traceidratio", "OTEL_TRACES_SAMPLER_ARG": "0.5"}, {"busy_limit": "7"}, 7),
        ({}, {"busy_limit": "0"}, 0),
    ],
)
def test_a_given_sampler_or_ratio_lifts_the_default_busy_limit(load, variables, flags, limit):
    found, _ = load(TRACING | variables, **flags)
    assert found.traces.busy_limit == limit
