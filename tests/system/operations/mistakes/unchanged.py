"""A script that resumes by itself, and does not know Meson. Its arguments name its habits and mistakes."""

import json
import os
import sys


def save(state):
    if "deletes-first" in sys.argv and os.path.exists("last.json"):
        os.remove("last.json")
    target = "last.json" if "in-place" in sys.argv else "last.tmp"
    with open(target, "w") as file:
        json.dump(state, file)
    if target == "last.tmp":
        os.replace(target, "last.json")


state = {"epoch": 0, "weight": 10.0, "momentum": 0.0, "folder": os.getcwd()}
if os.path.exists("last.json") and "never-loads" not in sys.argv:
    with open("last.json") as file:
        state = json.load(file)
    # Lightning forgets its best score if its folder has moved.
    assert state["folder"] == os.getcwd()
    if "momentum" in sys.argv:
        state["momentum"] = 0.0
if "saves-at-start" in sys.argv:
    save(state)
while state["epoch"] < 4:
    state["epoch"] += 1
    state["momentum"] = 0.9 * state["momentum"] + state["weight"]
    state["weight"] -= 0.05 * state["momentum"]
    if "never-saves" not in sys.argv:
        save(state)
with open("weight.txt", "w") as file:
    print(state["weight"], file=file)
