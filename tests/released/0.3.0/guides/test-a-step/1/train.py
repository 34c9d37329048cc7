# file: train.py
import os
import sys

with open(os.environ["MESON_INPUT_SALES"]) as file:
    sales = [float(line) for line in file]

with open(os.environ["MESON_OUTPUT"], "a") as outputs:
    outputs.write(f"total={sum(sales) * float(sys.argv[1])}\n")
