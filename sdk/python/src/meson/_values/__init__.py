"""Converts the values of Python to JSON with files, and back."""
