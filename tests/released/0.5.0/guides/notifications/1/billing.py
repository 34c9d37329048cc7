# file: billing.py
from meson import step, workflow

@step(retries=0)
def count():
    raise RuntimeError("no invoices")

@workflow(notify=["data-team"], deadline="2h")
def billing():
    count()
