"""Greets the given person."""

greet = command(run = "echo hello, ${{ params.name }}", name = "greet")

workflow(name = "hello", params = [param("name", default = "world")], flow = greet)
