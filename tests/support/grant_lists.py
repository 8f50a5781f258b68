"""Asks a node for grants, and shows each as a line."""

from ringward.model.tuples import SubjectRef
from ringward.proto.ringward.v1.grants_pb2 import Grant, ListGrantsRequest
from tests.support.client import DEPTH, TENANT
from tests.support.database_clock import START


def grants_request(asked, subject=None, *, metadata=(), **fields):
    """The request for ``doc:1#view``."""
    kind, one, permission = SubjectRef.parse(asked)
    return ListGrantsRequest(
        tenant_id=TENANT,
        metadata={"depth": DEPTH, **dict(metadata)},
        entity={"type": kind, "id": one},
        permission=permission,
        subject=subject and SubjectRef.parse(subject)._asdict(),
        **fields,
    )


def line_of(grant):
    """Such as ``ban folder:a#banned@user:eve partial ..10 via folder:b folder:a``; times count from START."""
    subject = SubjectRef(grant.subject.type, grant.subject.id, grant.subject.relation)
    what = f" {grant.condition}" if grant.condition else f"#{grant.relation}@{subject}"
    words = [Grant.Effect.Name(grant.effect).removeprefix("EFFECT_").lower()]
    words.append(f"{grant.entity.type}:{grant.entity.id}{what}")
    words += [flag for flag in ("direct", "partial", "bannable", "required") if getattr(grant, flag)]
    times = [str(getattr(grant, it).seconds - START) if grant.HasField(it) else "" for it in ("starts_at", "ends_at")]
    words += ["..".join(times)] if any(times) else []
    words += [f"remains..{grant.remains_until.seconds - START}"] if grant.HasField("remains_until") else []
    words += ["via", *(link.partition("@")[2] for link in grant.chain)] if grant.chain else []
    return " ".join(words)


async def grant_pages(call, request):
    """All pages. call: sends a request."""
    pages = [await call(request)]
    while pages[-1].continuous_token:
        request.continuous_token = pages[-1].continuous_token
        pages.append(await call(request))
    return pages


async def grant_lines(client, asked, subject=None, **fields):
    pages = await grant_pages(lambda it: client.call("Grants.List", it), grants_request(asked, subject, **fields))
    return [line_of(grant) for page in pages for grant in page.grants]
