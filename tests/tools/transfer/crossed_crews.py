"""Two crews, each of which opens the shed that bars the other. No order of joining or leaving both is safe."""

from contextlib import contextmanager

import pytest

from ringward.proto.base.v1.service_pb2 import PermissionCheckRequest, PermissionCheckResponse
from ringward.tools.client.connection import NodeClient
from ringward.tools.transfer import importing
from ringward.tools.transfer.following import change_copier
from ringward.tools.transfer.permify import tenant_mirror
from ringward.tools.transfer.reconcile import reconciling

SCHEMA = """
entity user {}
entity crew { relation member @user }
entity shed {
  relation opener @user @crew#member
  relation barred @user @crew#member
  attribute risk double
  attribute label string
  permission open = opener not barred not risky(risk)
}
rule risky(risk double) { risk > 0.5 }
"""
LATER = "from 2100-01-01T00:00:00Z"
ENDING = "until 2099-01-01T00:00:00Z"
SPLIT = "--allow-split-bans"
CROSSED = (
    "shed:a#opener@crew:x#member",
    "shed:a#barred@crew:y#member",
    "shed:b#opener@crew:y#member",
    "shed:b#barred@crew:x#member",
)
BOTH = ("crew:x#member@user:zoe", "crew:y#member@user:zoe")


@contextmanager
def sheds_opened():
    """Makes all batches one row long, and collects the sheds that Zoe can open after any write of a command."""
    opened = set()
    perform = NodeClient.perform

    def checking(node, step, *more):
        response = perform(node, step, *more)
        if getattr(step, "method", "").startswith(("/base.v1.Data/W", "/base.v1.Data/Run", "/ringward.v1.Changes/")):
            for shed in "ab":
                request = PermissionCheckRequest(
                    tenant_id=node.tenant,
                    metadata={"depth": 20},
                    entity={"type": "shed", "id": shed},
                    permission="open",
                    subject={"type": "user", "id": "zoe"},
                )
                if node.call("/base.v1.Permission/Check", request, PermissionCheckResponse).can == 1:
                    opened.add(shed)
        return response

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(NodeClient, "perform", checking)
        patch.setattr(importing, "BATCH_SIZE", 1)
        patch.setattr(tenant_mirror, "BATCH_SIZE", 1)
        patch.setattr(change_copier, "_CHANGES_AT_ONCE", 1)
        patch.setattr(reconciling, "_CHANGES_PER_CALL", 1)
        patch.setattr(reconciling, "_CALLS", 1)
        yield opened
