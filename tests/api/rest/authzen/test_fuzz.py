"""Mutated requests are read into what the rest of the node can handle, or refused as invalid."""

from __future__ import annotations

import json
from collections import Counter
from functools import partial

import pytest

from ringward.api.rest.authzen.evaluations import batch_of
from ringward.api.rest.authzen.exchange import DENIED, Unanswerable, with_reason
from ringward.api.rest.authzen.reader import MAX_NESTING, check_of, context_of, object_of
from ringward.api.rest.authzen.searches import search_of
from ringward.convert import context_from_proto, context_to_proto
from ringward.model.errors import AuthzError, InvalidRequest
from ringward.proto.base.v1 import service_pb2 as pb
from tests.api.rest.authzen.pdp import ask, entity
from tests.support.seeds import seeded

ITEM = ask(entity("user:a", p=[1]), {"name": "read", "properties": {}}, entity("doc:1", q={"r": 2}), context={"s": "t"})
VALID = {
    **ITEM,
    "evaluations": [ITEM, {}],
    "options": {"evaluations_semantic": "execute_all"},
    "page": {"limit": 1, "token": ""},
}
READERS = (check_of, batch_of, *(partial(search_of, searched=part) for part in ("subject", "resource", "action")))


def nested(levels):
    return {"a": nested(levels - 1)} if levels else 1


JUNK = (None, True, -1, 1.5, 10**400, "", "*", "\ud800", "\0", "é" * 600, [], [[]], {}, {"\udc00": 1}, nested(99))


def mutated(value, chance):
    if chance.random() < 0.03:
        return chance.choice(JUNK)
    if isinstance(value, dict):
        return {name: mutated(item, chance) for name, item in value.items() if chance.random() > 0.01}
    return [mutated(item, chance) for item in value] if isinstance(value, list) else value


def sent_to_a_peer(context):
    wire = pb.PermissionCheckRequest(context=context_to_proto(context)).SerializeToString()
    return context_from_proto(pb.PermissionCheckRequest.FromString(wire).context)


@pytest.mark.extended
def test_readers_accept_or_refuse():
    chance, outcomes = seeded(1), Counter()
    for _ in range(1_500):
        body = bytearray(json.dumps(mutated(VALID, chance)).encode())
        if chance.random() < 0.2:
            body[chance.randrange(len(body))] = chance.randrange(256)
        for read in READERS:
            try:
                request = read(object_of(bytes(body)), "t1")
            except (InvalidRequest, Unanswerable) as error:
                request = error
            outcomes[type(request).__name__] += 1
            for step in getattr(request, "steps", [request]):
                if isinstance(step, AuthzError):
                    assert json.loads(with_reason(DENIED, step))["context"]["error"]["message"]
                else:
                    assert sent_to_a_peer(step.context).digest == step.context.digest
    assert set(outcomes) == {"CheckRequest", "EvaluationBatch", "SearchRequest", "InvalidRequest", "Unanswerable"}


def test_the_deepest_property_fits_into_protobuf():
    context = context_of({"context": {"deep": nested(MAX_NESTING)}})
    assert sent_to_a_peer(context) == context
    with pytest.raises(InvalidRequest, match="nests deeper"):
        context_of({"context": {"deep": nested(MAX_NESTING + 1)}})
