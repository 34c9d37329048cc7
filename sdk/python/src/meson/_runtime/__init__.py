"""Runs the function of a step on an agent."""
