"""Finds the faults of a node's keys, token issuer and certificates."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime, timedelta

from ringward.api.tls import ListenerTls, Validity
from ringward.auth.authenticator import Authenticator
from ringward.auth.keys import Keys
from ringward.node import activity
from ringward.node.overview.wording import names_of
from ringward.proto.ringward.v1.inspect_pb2 import ClusterFinding

_MAX_NOTICE = timedelta(days=14)
_MAX_NOTICE_SHARE = 0.2  # of its lifetime, or a certificate that is renewed daily would always be expiring
_RENEW = "Replace the files. The node loads them without a restart."


def key_findings(authenticator: Authenticator) -> Iterator[ClusterFinding]:
    """Yield the findings about the key file and the issuer's keys."""
    if authenticator.issuer_error:
        yield ClusterFinding(
            severity="degraded",
            kind="issuer_keys_stale",
            text="the token issuer's keys cannot be fetched, so withdrawn keys stay valid and new ones don't work",
            cause=authenticator.issuer_error,
            advice="See whether the node can reach authn.oidc.issuer. Until it can, it cannot restart either.",
        )
    if not isinstance(authenticator, Keys):
        return
    if authenticator.is_file_invalid:
        yield ClusterFinding(
            severity="degraded",
            kind="key_file_invalid",
            text="the key file cannot be used, so new keys don't work and changes of roles and tenants don't apply",
            cause=authenticator.file_error,
            advice="Correct authn.keys_file. Until then, the node cannot restart either.",
        )
    if names := authenticator.revocations.rejected_names(activity.STEPS * activity.STEP_S):
        yield ClusterFinding(
            severity="note",
            kind="revoked_key_used",
            text="calls were rejected whose keys were recently removed or restricted",
            cause=f"calls with the keys of {names_of(names)}",
        )


def certificate_findings(listener: str, tls: ListenerTls, *, now: datetime) -> Iterator[ClusterFinding]:
    """Yield the findings about the certificates that a listener uses, and about their files."""
    own = tls.identity.validity
    subject = f"the certificate of the {listener} listener"
    if now >= own.end:
        text = f"{subject} expired at {_shown(own.end)}, so new connections fail"
        yield ClusterFinding(severity="failing", kind="certificate_expired", text=text, advice=_RENEW)
    elif now < own.start:
        text = f"{subject} is not valid before {_shown(own.start)}, so new connections fail"
        advice = "Compare the clocks of the node and the CA."
        yield ClusterFinding(severity="failing", kind="certificate_not_yet_valid", text=text, advice=advice)
    elif _ends_soon(own, now):
        text = f"{subject} expires at {_shown(own.end)}"
        yield ClusterFinding(severity="degraded", kind="certificate_expiring", text=text, advice=_RENEW)
    for name, validity in tls.identity.authorities.items():
        subject = f"the {name} of the {listener} listener"
        if now >= validity.end:
            text = f"{subject} expired at {_shown(validity.end)}, so new connections can fail"
            yield ClusterFinding(severity="failing", kind="ca_expired", text=text, advice=_RENEW)
        elif _ends_soon(validity, now):
            text = f"{subject} expires at {_shown(validity.end)}"
            yield ClusterFinding(severity="degraded", kind="ca_expiring", text=text, advice=_RENEW)
    if tls.reload_error:
        yield ClusterFinding(
            severity="degraded",
            kind="certificate_file_invalid",
            text=f"the certificate files of the {listener} listener cannot be used, so the previous ones stay in use",
            cause=tls.reload_error,
            advice="Correct the files. Until then, the node cannot restart either.",
        )


def _ends_soon(validity: Validity, now: datetime) -> bool:
    return validity.end - now < min(_MAX_NOTICE, _MAX_NOTICE_SHARE * (validity.end - validity.start))


def _shown(time: datetime) -> str:
    return f"{time:%Y-%m-%d %H:%M:%S} UTC"
