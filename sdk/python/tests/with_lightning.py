"""A small training for `long_callbacks.py`, with each kind of state that a resume can lose."""

import hashlib
import os
import random

import lightning.pytorch as pl
import numpy
import torch
from torch.utils.data import DataLoader, TensorDataset

from meson.callbacks.lightning import MesonCallback


class Model(pl.LightningModule):
    def __init__(self, rate, on_step):
        super().__init__()
        self.layers = torch.nn.Sequential(torch.nn.Linear(4, 8), torch.nn.Dropout(0.2), torch.nn.Linear(8, 1))
        self.rate, self.on_step = rate, on_step

    def training_step(self, batch):
        self.on_step(self.global_step)
        noise = (random.random() + numpy.random.rand()) / 100
        loss = (self.layers(batch[0] + noise) - batch[1]).square().mean()
        self.log("loss", loss, on_step=False, on_epoch=True, sync_dist=True)
        return loss

    def validation_step(self, batch):
        self.log("worse", float(self.current_epoch), sync_dist=True)

    def configure_optimizers(self):
        optimizer = torch.optim.Adam(self.parameters(), self.rate)
        plateau = torch.optim.lr_scheduler.ReduceLROnPlateau(optimizer, factor=0.8, patience=0)
        return {"optimizer": optimizer, "lr_scheduler": {"scheduler": plateau, "monitor": "worse"}}


def fit(rate, on_step, with_meson, end):
    """Trains with 4 steps in each epoch. Returns a digest of the last weights, the best ones and the random state."""
    tasks = int(os.environ.get("WORLD_SIZE", 1))
    pl.seed_everything(1)
    inputs = torch.randn(16 * tasks, 4)
    data, model = TensorDataset(inputs, inputs.sum(1, keepdim=True)), Model(rate, on_step)
    torch.manual_seed(int(os.environ.get("RANK", 0)))
    best = pl.callbacks.ModelCheckpoint(monitor="worse")
    early = pl.callbacks.EarlyStopping("worse", patience=3 if end == "early" else 9)
    trainer = pl.Trainer(
        max_epochs=5,
        max_steps=14 if end == "steps" else -1,
        callbacks=[best, early, *([MesonCallback()] if with_meson else [])],
        accelerator="cpu",
        strategy="ddp" if tasks > 1 else "auto",
        num_nodes=tasks,
        enable_progress_bar=False,
    )
    generator = torch.Generator().manual_seed(2) if end == "early" else None
    trainer.fit(model, DataLoader(data, 4, shuffle=True, generator=generator), DataLoader(data, 16))
    kept = torch.load(best.best_model_path)["state_dict"].values() if trainer.is_global_zero else []
    tensors = [*model.parameters(), *kept, trainer.callback_metrics["loss"], torch.rand(1)]
    return hashlib.sha256(repr([it.tolist() for it in tensors]).encode()).hexdigest()
