"""Finds the programs of the demo cluster."""

from __future__ import annotations

import shutil
from dataclasses import dataclass

from ringward.model.errors import Misconfigured
from ringward.tools.local.postgres_server import PostgresMissing, programs_folder

_ALSO_IN = "/usr/sbin:/usr/local/sbin:/sbin"  # not every user has these on the path


@dataclass(frozen=True, slots=True)
class Programs:
    """The path of each program. That of serf, and that of one of the two load balancers, may be empty."""

    initdb: str
    postgres: str
    redis: str
    serf: str
    haproxy: str
    traefik: str

    @classmethod
    def found(cls) -> Programs:
        """Find the programs on this machine.

        Raises:
            Misconfigured: Programs are missing. The message names them all.
        """
        places = {
            "initdb": _place_of_postgres("initdb"),
            "postgres": _place_of_postgres("postgres"),
            "redis-server": _place_of("redis-server"),
        }
        haproxy = _place_of("haproxy")
        traefik = _place_of("traefik")
        missing = [name for name, place in places.items() if not place]
        if not haproxy and not traefik:
            missing.append("haproxy or traefik")
        if missing:
            raise Misconfigured(
                f"not installed here: {', '.join(missing)}; on Debian and Ubuntu:"
                " apt-get install postgresql redis-server serf haproxy"
            )
        return cls(places["initdb"], places["postgres"], places["redis-server"], _place_of("serf"), haproxy, traefik)


def _place_of(name: str) -> str:
    return shutil.which(name) or shutil.which(name, path=_ALSO_IN) or ""


def _place_of_postgres(name: str) -> str:
    try:
        return shutil.which(name, path=programs_folder()) or ""
    except PostgresMissing:
        return ""
