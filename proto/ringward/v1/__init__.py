"""Defines version 1 of Ringward's additional services, such as Changes, Feed and Insight."""
