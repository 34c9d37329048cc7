"""Runs the function of a dynamic workflow, whose calls become steps. See docs/guides/dynamic.md."""
