# file: hello.star
name = param(default = "world")

greet = python(script = "hello.py", args = [name])

workflow(name = "hello", params = [name], flow = greet)
