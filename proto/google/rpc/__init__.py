"""Holds the .proto files of error details, for users who generate a client."""
