"""What the commands add to the Python client: calls with the server's types, and text forms of data and schemas."""
