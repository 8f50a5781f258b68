"""The decision log: a record of each check that was answered, or of a sample of them."""
