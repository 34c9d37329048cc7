"""Finds Python that means something else with placeholders. See docs/reference/python.md#what-a-graph-cannot-do."""
