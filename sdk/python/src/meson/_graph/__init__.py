"""Records the calls of a workflow function, and compiles them to a definition."""
