"""Writes a log and an artifact in the region of a pool. `upkeep.py` replaces the value in the next line."""

pool = "default"
write = command(
    run = "echo log of %s; echo file of %s > $MESON_ARTIFACT_SITE" % (pool, pool),
    produces = artifact("site", id = pool),
    pool = pool,
)
workflow(name = "site_" + pool, region = "us", replication = "regional", flow = write)
