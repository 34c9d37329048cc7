"""Connects to the coordinators."""
