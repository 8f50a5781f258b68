"""Builds the chart's ``values.schema.json`` from the defaults, the constraints below and the settings table.

The schema rejects unknown keys, since Helm would silently ignore a misspelt one. The keys of ``config`` come from the
program's settings table, so that chart and program cannot drift apart.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from helm.values_file import ChartValue
from ringward.config.setting import Secrecy, Setting, ValueKind
from ringward.config.settings_table import SETTINGS
from ringward.config.sources import ENV_PREFIX

Schema = dict[str, Any]

SET_BY_CHART = (
    "authn.enabled",
    "authn.keys_file",
    "authn.method",
    "authn.oidc.audience",
    "authn.oidc.client_ids",
    "authn.oidc.issuer",
    "database.auto_migrate",
    "database.engine",
    "database.password_file",
    "distributed.advertise",
    "distributed.cluster_key_file",
    "distributed.enabled",
    "distributed.forward",
    "distributed.host",
    "distributed.port",
    "distributed.scope",
    "distributed.tls.",
    "distributed.zone",
    "logger.level",
    "logger.output",
    "metrics.",
    "server.default_host",
    "server.drain_delay",
    "server.grpc.port",
    "server.grpc.tls.",
    "server.host",
    "server.http.enabled",
    "server.http.port",
    "server.http.tls.",
    "server.instance",
    "server.instances",
    "server.name_override",
    "server.rate_limit",
)
"""Settings that the chart or its own values decide, so ``config`` may not set them. A final dot makes a prefix."""

_TEXT: Schema = {"type": "string"}
_STRING_MAP: Schema = {"type": "object", "additionalProperties": {"type": "string"}}
_NAMES: Schema = {"type": "array", "items": {"type": "string", "minLength": 1}}
_OBJECTS: Schema = {"type": "array", "items": {"type": "object"}}
_PORT: Schema = {"type": "integer", "minimum": 1, "maximum": 65535}
_QUANTITY: Schema = {"type": ["string", "number"]}
_QUANTITIES: Schema = {"type": "object", "additionalProperties": _QUANTITY}
_DURATION: Schema = {"type": "string", "pattern": "^([0-9]+(ms|s|m|h))+$"}


def _one_of(*choices: str) -> Schema:
    return {"enum": list(choices)}


def _integer(minimum: int, maximum: int) -> Schema:
    return {"type": "integer", "minimum": minimum, "maximum": maximum}


def _object(required: Sequence[str] = (), **properties: Schema) -> Schema:
    schema: Schema = {"type": "object", "additionalProperties": False, "properties": properties}
    return schema | ({"required": list(required)} if required else {})


def _containers(**more: Schema) -> Schema:
    """Return the schema of a list of containers, with only the fields that the templates read.

    The API server validates the rest.
    """
    port = {"type": "object", "required": ["containerPort"], "properties": {"containerPort": _PORT}}
    fields = {
        "name": {"type": "string", "pattern": "^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$"},
        "ports": {"type": "array", "items": port},
        "restartPolicy": _TEXT,
        "securityContext": {"type": "object"},
    }
    return {"type": "array", "items": {"type": "object", "required": ["name", "image"], "properties": fields | more}}


_SECRET = _object(("name", "key"), name={"type": "string", "minLength": 1}, key={"type": "string", "minLength": 1})
_RESOURCES = _object(limits=_QUANTITIES, requests=_QUANTITIES)
_ROUTE_PARENT = {"type": "object", "required": ["name"], "properties": {"name": _TEXT}}
_VARIABLE = _object(("name",), name={"type": "string", "minLength": 1}, value=_TEXT, valueFrom={"type": "object"})
_VARIABLE_SOURCE = _object(prefix=_TEXT, configMapRef={"type": "object"}, secretRef={"type": "object"})
_VOLUMES = {"type": "array", "items": {"type": "object", "required": ["name"]}}
_MOUNTS = {"type": "array", "items": {"type": "object", "required": ["name", "mountPath"]}}
_POD_TERMS = _object(
    preferredDuringSchedulingIgnoredDuringExecution=_OBJECTS, requiredDuringSchedulingIgnoredDuringExecution=_OBJECTS
)

CONSTRAINTS: Mapping[str, Schema] = {
    "affinity": _object(nodeAffinity={"type": "object"}, podAffinity=_POD_TERMS, podAntiAffinity=_POD_TERMS),
    "authn.method": _one_of("", "none", "preshared", "oidc"),
    "authn.oidc.clientIds": _NAMES,
    "autoscaling.callsInProgress": _integer(0, 100_000),
    "autoscaling.cpuPercent": _integer(1, 1000),
    "autoscaling.maxReplicas": _integer(1, 1000),
    "autoscaling.minReplicas": _integer(1, 1000),
    "autoscaling.queueWaitMilliseconds": _integer(0, 1000),
    "autoscaling.scaleDownSeconds": _integer(0, 3600),
    "cluster.forward": _one_of("costly", "auto", "all"),
    "cluster.ipFamily": _one_of("IPv4", "IPv6"),
    "cluster.membership.engine": _one_of("kubernetes", "serf", "consul", "redis", "dns"),
    "cluster.membership.serf.profile": _one_of("lan", "wan"),
    "cluster.membership.serf.resources": _RESOURCES,
    "cluster.scope": _one_of("cluster", "zone"),
    "commonLabels": _STRING_MAP,
    "database.engine": _one_of("postgres", "sqlite", "memory"),
    "defaultsVersion": _integer(1, 1),
    "deploymentAnnotations": _STRING_MAP,
    "deploymentLabels": _STRING_MAP,
    "disruptionBudget.maxUnavailable": {"type": ["integer", "string"], "pattern": "^[0-9]{1,2}%$|^100%$", "minimum": 1},
    "envFrom": {"type": "array", "items": _VARIABLE_SOURCE},
    "externalSecrets.refreshInterval": _DURATION,
    "externalSecrets.secrets": {
        "type": "object",
        "additionalProperties": {
            "type": "object",
            "minProperties": 1,
            "additionalProperties": _object(("key",), key=_TEXT, property=_TEXT, version=_TEXT),
        },
    },
    "externalSecrets.store": _object(name=_TEXT, kind=_one_of("SecretStore", "ClusterSecretStore")),
    "extraContainers": _containers(),
    "extraEnv": {"type": "array", "items": _VARIABLE},
    "extraInitContainers": _containers(),
    "extraSidecars": _containers(restartPolicy=_one_of("Always")),
    "extraVolumeMounts": _MOUNTS,
    "extraVolumes": _VOLUMES,
    "gateway.grpcHostnames": _NAMES,
    "gateway.grpcRouteKind": _one_of("", "GRPCRoute", "HTTPRoute"),
    "gateway.httpHostnames": _NAMES,
    "gateway.parentRefs": {"type": "array", "items": _ROUTE_PARENT},
    "gateway.provider": _one_of("", "gke"),
    "gateway.streamTimeout": {"type": "string", "pattern": "^([0-9]{1,5}(h|m|s|ms)){0,4}$"},
    "image.digest": {"type": "string", "pattern": "^(sha256:[0-9a-f]{64})?$"},
    "image.pullPolicy": _one_of("Always", "IfNotPresent", "Never"),
    "image.pullSecrets": {"type": "array", "items": _object(("name",), name=_TEXT)},
    "image.repository": {"type": "string", "minLength": 1},
    "ingress.grpc.annotations": _STRING_MAP,
    "ingress.http.annotations": _STRING_MAP,
    "injectedFolders": {"type": "array", "items": {"type": "string", "pattern": "^/"}},
    "log.level": _one_of("debug", "info", "warn", "error"),
    "log.output": _one_of("json", "text"),
    "migrations.annotations": _STRING_MAP,
    "migrations.by": _one_of("node", "job"),
    "migrations.podAnnotations": _STRING_MAP,
    "migrations.podLabels": _STRING_MAP,
    "migrations.resources": _RESOURCES,
    "migrations.timeoutSeconds": _integer(10, 86_400),
    "monitoring.dashboards.annotations": _STRING_MAP,
    "monitoring.dashboards.labels": _STRING_MAP,
    "monitoring.rules.labels": _STRING_MAP,
    "monitoring.serviceMonitor.interval": _DURATION,
    "monitoring.serviceMonitor.labels": _STRING_MAP,
    "networkPolicy.clients": _OBJECTS,
    "networkPolicy.egress.rules": _OBJECTS,
    "networkPolicy.monitoring": _OBJECTS,
    "networkPolicy.peers": _OBJECTS,
    "nodeSelector": _STRING_MAP,
    "persistence.accessMode": _one_of("ReadWriteOnce", "ReadWriteOncePod"),
    "persistence.size": _QUANTITY,
    "podAnnotations": _STRING_MAP,
    "podLabels": _STRING_MAP,
    "ports.gossip": _PORT,
    "ports.grpc": _PORT,
    "ports.http": _PORT,
    "ports.operations": _PORT,
    "ports.peers": _PORT,
    "rateLimit.perSecond": _integer(0, 1_000_000_000),
    "replicas": _integer(0, 1000),
    "resources": _RESOURCES,
    "runAsUser": {"type": ["integer", "null"], "minimum": 1},
    "service.annotations": _STRING_MAP,
    "service.externalTrafficPolicy": _one_of("", "Cluster", "Local"),
    "service.loadBalancerSourceRanges": _NAMES,
    "service.trafficDistribution": _one_of("", "PreferClose", "PreferSameZone", "PreferSameNode"),
    "service.type": _one_of("ClusterIP", "NodePort", "LoadBalancer"),
    "serviceAccount.annotations": _STRING_MAP,
    "shutdown.drainSeconds": _integer(3, 600),
    "size": _one_of("small", "medium", "large"),
    "spread.hosts": _one_of("preferred", "required", "ignored"),
    "spread.minZones": _integer(0, 100),
    "spread.zones": _one_of("ScheduleAnyway", "DoNotSchedule"),
    "startup.seconds": _integer(10, 86_400),
    "sync.compareEvery": _DURATION,
    "sync.egressRules": _OBJECTS,
    "sync.extraEnv": {"type": "array", "items": _VARIABLE},
    "sync.extraSidecars": _containers(restartPolicy=_one_of("Always")),
    "sync.extraVolumeMounts": _MOUNTS,
    "sync.extraVolumes": _VOLUMES,
    "sync.podAnnotations": _STRING_MAP,
    "sync.podLabels": _STRING_MAP,
    "sync.replicas": _integer(0, 100),
    "sync.resources": _RESOURCES,
    "test.podAnnotations": _STRING_MAP,
    "test.podLabels": _STRING_MAP,
    "tls.public.dnsNames": _NAMES,
    "tls.public.issuer.kind": _one_of("Issuer", "ClusterIssuer"),
    "tolerations": _OBJECTS,
    "zone.from": _one_of("podLabel", "node", "value", "none"),
}
"""The schema of each value that is more than a plain string or boolean. Every list and mapping needs one."""


def schema_of(entries: Sequence[ChartValue]) -> Schema:
    """Return the JSON schema of all values.

    Raises:
        ValueError: A number, list or mapping is missing from ``CONSTRAINTS``, or that names an unknown value.
    """
    if unknown := CONSTRAINTS.keys() - {entry.key for entry in entries}:
        raise ValueError(f"bounds are given for values there are not: {', '.join(sorted(unknown))}")
    root: Schema = {
        "$schema": "http://json-schema.org/draft-07/schema#",
        "title": "Values of the chart ringward",
        **_section(),
    }
    root["properties"]["global"] = {
        "type": "object",
        "description": "Helm's own, for subcharts; nothing is read of it.",
    }
    # It has no default, which would override the parent's tags.
    root["properties"]["enabled"] = {"type": "boolean", "description": "For the condition of a parent chart."}
    for entry in entries:
        _put(root, entry.place, _section() if entry.is_section else _value(entry), entry.comment)
    return root


def settable() -> list[Setting]:
    """Return the settings that ``config`` may hold."""
    return [setting for setting in SETTINGS if setting.secrecy is Secrecy.OPEN and not _is_set_by_chart(setting.key)]


def secret_variables() -> list[str]:
    """Return the environment variables of the secret settings, sorted."""
    return sorted(ENV_PREFIX + setting.env_suffix for setting in SETTINGS if setting.secrecy is not Secrecy.OPEN)


def _is_set_by_chart(key: str) -> bool:
    return any(key.startswith(decided) if decided.endswith(".") else key == decided for decided in SET_BY_CHART)


def _value(entry: ChartValue) -> Schema:
    match entry.key, entry.default:
        case "config", _:
            return _config()
        case "secretEnv", _:
            return _section() | {"properties": dict.fromkeys(secret_variables(), _SECRET)}
        case key, _ if key in CONSTRAINTS:
            return dict(CONSTRAINTS[key])
        case _, bool():
            return {"type": "boolean"}
        case _, str():
            return dict(_TEXT)
        case key, _:
            raise ValueError(f"{key}: what it may be must be told")


def _config() -> Schema:
    root = _section()
    for setting in settable():
        _put(root, tuple(setting.key.split(".")), _setting(setting), setting.help)
    return root


def _setting(setting: Setting) -> Schema:
    if setting.choices:
        return {"enum": list(setting.choices)}
    match setting.kind:
        case ValueKind.SWITCH:
            return {"type": "boolean"}
        case ValueKind.INTEGER | ValueKind.NUMBER:
            minimum = {} if setting.minimum is None else {"minimum": setting.minimum}
            return {"type": "integer" if setting.kind is ValueKind.INTEGER else "number", **minimum}
        case ValueKind.PORT:
            return dict(_PORT)
        case ValueKind.LIST:
            return {"type": ["array", "string"], "items": {"type": "string"}}
        case ValueKind.SIZE:
            return {"type": ["integer", "string"]}
        case ValueKind.TEXT | ValueKind.DURATION:
            return dict(_TEXT)


def _section() -> Schema:
    return {"type": "object", "additionalProperties": False, "properties": {}}


def _put(root: Schema, place: Sequence[str], schema: Schema, description: str) -> None:
    """Insert a schema at a path of keys, and create the sections that are missing on the way."""
    *above, name = place
    section = root
    for step in above:
        section = section["properties"].setdefault(step, _section())
    section["properties"][name] = ({"description": description} if description else {}) | schema
