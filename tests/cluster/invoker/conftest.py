"""A store in which ann may view a document through a group, and a pipeline over it."""

from tests.support.pipeline import pipeline, storage

__all__ = ("pipeline", "storage")
