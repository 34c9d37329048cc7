"""The programs that an executor starts for the function of a step."""
