"""The triggers that mark changed entities in the application's database."""
