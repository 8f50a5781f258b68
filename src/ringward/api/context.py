"""The context that all listeners for clients share: services, health, admission and observation."""

from __future__ import annotations

from dataclasses import dataclass, field

from ringward.api.health import Health
from ringward.api.limits.admission import AdmissionControl
from ringward.api.observation.observation import Observation
from ringward.api.services import Services
from ringward.transport.health import HEALTH_SERVICE

REFLECTION_SERVICES = ("grpc.reflection.v1alpha.ServerReflection", "grpc.reflection.v1.ServerReflection")
"""Two versions of the service, with identical messages."""


@dataclass(frozen=True, slots=True)
class ApiContext:
    """The services of a listener, and the health, admission and observation that go with them."""

    services: Services
    health: Health
    admission: AdmissionControl
    observation: Observation = field(default_factory=Observation)

    @property
    def names(self) -> tuple[str, ...]:
        """The full names of all services gRPC offers, in order."""
        return (*self.services.names, HEALTH_SERVICE, *REFLECTION_SERVICES)
