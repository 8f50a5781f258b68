"""The language server for schema files. Only ``server`` needs the extra ``lsp``."""
