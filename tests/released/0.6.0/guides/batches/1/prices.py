# file: prices.py
import pandas as pd
from meson import batches, concat, step, workflow

@step
def load() -> pd.DataFrame:
    return pd.DataFrame({"net": range(25_000)})

@step(cache=True)
def add_tax(rows: pd.DataFrame) -> pd.DataFrame:
    return rows.assign(gross=rows["net"] * 1.2)

@workflow
def prices():
    parts = add_tax.map(batches(load(), 10_000))
    return concat(parts)

if __name__ == "__main__":
    print(prices.submit().result.shape)
