"""Belongs to a private owner."""

book = command(run = "echo salaries | tee $MESON_ARTIFACT_LEDGER", produces = artifact("ledger", id = "v1"))
workflow(name = "private", owner = "finance", flow = book)
