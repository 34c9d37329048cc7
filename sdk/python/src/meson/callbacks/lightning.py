"""The callback for a `Trainer` of `lightning.pytorch`."""

from lightning.pytorch import Callback

from ._lightning import Hooks


class MesonCallback(Hooks, Callback):  # type: ignore[misc]
    """Logs the metrics and commits a checkpoint after each epoch. `fit()` continues from the last one."""
