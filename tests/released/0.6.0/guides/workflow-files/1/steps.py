# file: steps.py
from pathlib import Path


def prepare(month):
    table = Path("sales.csv")
    table.write_text(f"{month}-01,17\n{month}-02,25\n")
    return table


def total(sales):
    return sum(int(line.split(",")[1]) for line in sales.open())
