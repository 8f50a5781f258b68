from tests.support.insight_fixtures import any_node, memory_node, node_with_keys, stored_in  # noqa: F401
from tests.support.store_fixtures import opened_stores  # noqa: F401
