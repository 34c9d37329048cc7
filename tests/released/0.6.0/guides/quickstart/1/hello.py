# file: hello.py
from meson import step, workflow

@step
def greet(name: str):
    print(f"Hello, {name}!")

@workflow
def hello(name: str = "world"):
    greet(name)
