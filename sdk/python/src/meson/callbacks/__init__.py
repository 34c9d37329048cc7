"""Checkpoints and metrics for training libraries. Each public module imports the library with its name."""
