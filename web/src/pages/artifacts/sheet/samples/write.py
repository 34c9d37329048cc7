"""Writes the files of parquet.test.ts and content.test.ts into the current folder."""

from datetime import time, timedelta
from decimal import Decimal

import pandas as pd
import polars as pl  # type: ignore[import-not-found]
import pyarrow as pa
import pyarrow.parquet as pq

PRICES = [Decimal("-12345.67"), Decimal("1.10"), None]
COLUMNS = {
    "price": PRICES,
    "long": [Decimal("12345678901234567890.123"), Decimal("-0.001"), None],
    "wait": [timedelta(days=1), timedelta(seconds=-1.5), None],
    "time": [time(1, 2), time(23, 59, 59, 10), None],
    "nested": [[{"n": 1, "wait": timedelta(days=2), "price": price}] for price in PRICES],
}
FREQUENCIES = ["Y", "Y-JUN", "Q", "Q-MAR", "M", "2M", "W", "W-WED", "B", "D", "h", "min", "s", "ms", "us", "ns"]

pd.DataFrame(COLUMNS).to_parquet("pandas.parquet")
pl.DataFrame(COLUMNS).write_parquet("polars.parquet")
pq.write_table(
    pa.table(COLUMNS),
    "arrow.parquet",
    row_group_size=1,
    use_dictionary=False,
    data_page_version="2.0",
    store_decimal_as_integer=True,
)

times = pd.to_datetime(["1960-08-02 03:04:05.123456789", "2026-01-01 00:00:00.0"])
periods = [times.to_period(frequency) for frequency in FREQUENCIES]
# The name of each column is the text of its values in pandas.
pd.DataFrame({f"{it.dtype},{it[0]},{it[1]}": it for it in periods}).to_parquet("periods.parquet")
pd.Series([1, 2], index=["a", "b"]).to_frame("None").to_parquet("series.parquet")
pd.DataFrame({"None": [1], "b": [2]}, index=[["x"], ["y"]]).rename_axis(["city", None]).to_parquet("levels.parquet")
pd.DataFrame({"a": [1, 2]}, index=pd.RangeIndex(2020, 2030, 5, name="year")).to_parquet("years.parquet")

pd.DataFrame({"name": ["Zoë"], "age": [7]}).to_csv("ages.csv.zip", index=False)
with pa.output_stream("ages.csv.zst") as file:
    file.write("name,age\nZoë,7\n".encode())
