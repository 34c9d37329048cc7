"""Promotes the run of `ranking.star` with the lowest loss."""

import meson

best = min(meson.list_runs("flowers").rows(), key=lambda row: row["val/loss.min"])
meson.Run(best["run"]).promote("flowers@champion")
