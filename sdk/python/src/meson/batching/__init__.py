"""`batches` and `concat`. Each is a step that the compiler adds: `python3 -m meson.batching divide` or `join`.

    items ──► divide ──► a file for each batch ──► loop ──► results, in pages ──► join ──► one value

Both read one batch or one result at a time. See docs/decisions/085-batches-are-files-of-a-step.md.

Imports point down this list:

    `__main__`; `join`; `divide`
    `parquet`; `columns`, `parquet_types`          tables
    `texts`; `headers`; `dialects`, `streams`      CSV and lines
    `lists`, `folders`; `kinds`
"""
