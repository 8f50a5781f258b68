"""How grave an unreachable node is depends on whether it announced its leave, and on how long it has been silent."""

from ringward.cluster.member import AbsenceKind
from ringward.cluster.peers.admin import UnreachableNode
from ringward.node.overview.description import unreachable_node
from ringward.node.overview.member_findings import member_findings


def test_each_kind_of_absence_has_one_finding():
    nodes = [unreachable_node(UnreachableNode(kind.value, "silent", absence=kind)) for kind in AbsenceKind]
    found = [(*each.nodes, each.kind, each.severity) for each in member_findings(nodes)]
    assert len(found) == len(AbsenceKind)
    assert found == [
        ("overdue", "node_unreachable", "failing"),
        ("recent", "node_unreachable", "degraded"),
        ("stopped", "node_left", "degraded"),
        ("left", "node_left", "note"),
    ]
