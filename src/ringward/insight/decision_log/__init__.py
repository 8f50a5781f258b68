"""Records answered checks in the decision log, and searches it."""
