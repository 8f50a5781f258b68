from tests.support.insight_fixtures import any_node, memory_node, node_with_keys, stored_in  # noqa: F401
