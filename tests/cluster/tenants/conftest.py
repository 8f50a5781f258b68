"""The fixtures of the invoker's tests, since these ask through its pipeline too."""

from tests.cluster.invoker.conftest import only_rows_take_memory, pipeline, storage

__all__ = ("only_rows_take_memory", "pipeline", "storage")
