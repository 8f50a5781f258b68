"""A store in which ann may view a document through a group, and a pipeline over it."""

from tests.support.pipeline import only_rows_take_memory, pipeline, storage

__all__ = ("only_rows_take_memory", "pipeline", "storage")
