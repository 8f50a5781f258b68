"""The clients of all languages against a real node."""
