"""The details of errors, for users who generate a client."""
