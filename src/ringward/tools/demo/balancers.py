"""Configures the load balancer of the demo cluster: HAProxy, or Traefik, which can be installed without root.

Both balance single calls over the nodes that report ready, try another node if one refuses the connection,
and serve a page about the nodes.
"""

from __future__ import annotations

import json
from dataclasses import dataclass

from ringward.tools.demo.layout import HOST, ClusterLayout
from ringward.tools.demo.programs import Programs

_MAX_STREAMS = 1_024  # of a connection, as on a node. Each Watch takes one, and checks wait while there is none
_TRAEFIK_ATTEMPTS = 50  # it takes the nodes in turn for all calls together, so a retry can get the same node again


@dataclass(frozen=True, slots=True)
class DemoBalancer:
    """A load balancer that is ready to start.

    Attributes:
        name: For messages and for the log file.
    """

    name: str
    command: list[str]


def configure_balancer(programs: Programs, layout: ClusterLayout) -> DemoBalancer:
    """Write the configuration of HAProxy if it is installed, or else that of Traefik."""
    if programs.haproxy:
        file = layout.folder / "haproxy.cfg"
        file.write_text(_haproxy(layout), encoding="ascii")
        return DemoBalancer("HAProxy", [programs.haproxy, "-db", "-f", str(file)])
    routes = layout.folder / "traefik-routes.yaml"
    routes.write_text(json.dumps(_traefik_routes(layout), indent=2), encoding="ascii")
    file = layout.folder / "traefik.yaml"
    file.write_text(json.dumps(_traefik(layout, str(routes)), indent=2), encoding="ascii")
    return DemoBalancer("Traefik", [programs.traefik, f"--configFile={file}"])


def _traefik(layout: ClusterLayout, routes_file: str) -> dict[str, object]:
    # By default an open Watch would end after a minute, and would delay the stop by ten seconds.
    transport = {"respondingTimeouts": {"readTimeout": "0s"}, "lifeCycle": {"graceTimeOut": "1s"}}
    options = {"transport": transport, "http2": {"maxConcurrentStreams": _MAX_STREAMS}}
    ports = {"grpc": layout.grpc, "rest": layout.rest, "traefik": layout.page}
    return {
        "global": {"checkNewVersion": False, "sendAnonymousUsage": False},
        "entryPoints": {name: {"address": f"{HOST}:{port}", **options} for name, port in ports.items()},
        "api": {"insecure": True},  # serves the page, without a login, at the entry point named traefik
        "providers": {"file": {"filename": routes_file, "watch": False}},
    }


def _traefik_routes(layout: ClusterLayout) -> dict[str, object]:
    grpc = {
        "servers": [{"url": f"h2c://{HOST}:{node.ports.grpc}"} for node in layout.nodes],
        "healthCheck": {"mode": "grpc", "interval": "500ms", "timeout": "2s"},
    }
    rest = {
        "servers": [{"url": f"http://{HOST}:{node.ports.rest}"} for node in layout.nodes],
        "healthCheck": {"path": "/healthz", "interval": "500ms", "timeout": "2s"},
    }
    services = {"grpc": {"loadBalancer": grpc}, "rest": {"loadBalancer": rest}}
    routers = {
        name: {"entryPoints": [name], "rule": "PathPrefix(`/`)", "middlewares": ["retry"], "service": name}
        for name in services
    }
    middlewares = {"retry": {"retry": {"attempts": _TRAEFIK_ATTEMPTS}}}
    return {"http": {"routers": routers, "middlewares": middlewares, "services": services}}


def _haproxy(layout: ClusterLayout) -> str:
    checks = "check check-proto h1 inter 500ms fall 1 rise 1"
    by_grpc = "\n".join(
        f"  server {node.name} {HOST}:{node.ports.grpc} proto h2 port {node.ports.rest} {checks}"
        for node in layout.nodes
    )
    by_rest = "\n".join(f"  server {node.name} {HOST}:{node.ports.rest} {checks}" for node in layout.nodes)
    return f"""\
global
  maxconn 1000
  tune.h2.max-concurrent-streams {_MAX_STREAMS}
  tune.bufsize 65536 # for long tokens

defaults
  mode http
  timeout connect 2s
  timeout client 1h
  timeout server 1h
  timeout check 2s
  option httpchk GET /healthz
  option redispatch 1
  retries 2
  balance roundrobin
  default-server observe layer4 error-limit 1 on-error mark-down # so that a retry gets another node

listen grpc
  bind {HOST}:{layout.grpc} proto h2
  # From 3.3 on, HAProxy takes a refused HTTP/2 connection for a lost answer. Repeat checks and lookups then.
  .if version_atleast(3.3)
    retry-on conn-failure empty-response
    acl is_read path_beg /base.v1.Permission/ /ringward.v1.Checks/ /ringward.v1.Grants/ /ringward.v1.Lookup/
    http-request disable-l7-retry unless is_read
    http-request wait-for-body time 1s if is_read # or HAProxy could not send the request again
  .endif
{by_grpc}

listen rest
  bind {HOST}:{layout.rest}
{by_rest}

frontend page
  bind {HOST}:{layout.page}
  stats enable
  stats uri /
  stats refresh 1s
"""
