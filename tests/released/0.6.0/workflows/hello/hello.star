"""Greets a person."""

greet = command(run = "echo hello, ${{ params.who }}; echo 'text=\"hello\"' >> $MESON_OUTPUT", outputs = ["text"])

workflow(name = "hello", params = [param("who", default = "world")], flow = greet)
