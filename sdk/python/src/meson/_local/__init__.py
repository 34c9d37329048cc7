"""Imitates a cluster in this process, for `local()`."""
