"""Asks a node of ``TwoStacks`` whether Ann views a document, by each method that can be forwarded."""

from dataclasses import replace

from ringward.cluster.invoker.state.state import StateRequest
from ringward.cluster.task_group import kept_running
from ringward.model.check import PermissionsRequest
from ringward.model.current_call import EXACT, StalenessBound
from ringward.model.expand import ExpandRequest
from ringward.model.lookup import EntitiesRequest, FilterRequest, PageOf, SubjectsRequest
from ringward.model.tuples import EntityRef, SubjectRef
from ringward.proto.base.v1.base_pb2 import CHECK_RESULT_ALLOWED
from tests.support.current_call import in_call
from tests.support.pipeline import request

SCHEMA = "entity user {} entity doc { relation viewer @user  relation editor @user  permission view = viewer }"
GRANT, ANN, DOC = "doc:1#viewer@user:ann", SubjectRef("user", "ann"), EntityRef("doc", "1")
IN_OUTAGE = StalenessBound(outage_s=300)
ENTITIES, SUBJECTS = EntitiesRequest("t1", "doc", "view", ANN, 20), SubjectsRequest("t1", DOC, "view", "user")
METHODS = {
    "check": (request("ann"), lambda it: it.can == CHECK_RESULT_ALLOWED),
    "bulk_check": (request("ann", "bob"), lambda it: it.results[0].can == CHECK_RESULT_ALLOWED),
    "subject_permission": (
        PermissionsRequest("t1", DOC, ANN, 20, with_relations=False),
        lambda it: it.results["view"] == CHECK_RESULT_ALLOWED,
    ),
    "expand": (ExpandRequest("t1", DOC, "viewer"), lambda it: it.tree.leaf.subjects.subjects),
    "lookup_entity": (ENTITIES, lambda it: it.entity_ids),
    "entity_stream_part": (ENTITIES, lambda it: it.responses),
    "lookup_subject": (SUBJECTS, lambda it: it.subject_ids),
    "subjects": (SUBJECTS, lambda it: it.subject_ids),
    "filter": (FilterRequest("t1", "doc", "view", ANN, 20), lambda it: it.condition.values),
}


async def views(node, method, bound=EXACT, **changes):
    template, allows = METHODS[method]
    handler, asked = (
        getattr(node.permission, method, None) or getattr(node.lookup, method),
        replace(template, **changes),
    )
    with in_call(bound=bound):
        return bool(allows(await handler(PageOf(asked, 5) if template in (ENTITIES, SUBJECTS) else asked)))


def failures(node):
    return [ask.failure for ask, _ in node.sent]


async def load_tenant(stack):
    stack.indexes.want((await stack.resolver.resolve(StateRequest("t1"))).tenant)
    async with kept_running(stack.indexes.run):
        await stack.indexes.settled()
