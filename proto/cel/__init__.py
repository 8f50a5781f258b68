"""Messages that read checked CEL expressions."""
