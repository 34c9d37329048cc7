"""Runs a command without a workflow file."""
