"""Finds the code and the packages that steps need, for the bundle and for the cache."""
