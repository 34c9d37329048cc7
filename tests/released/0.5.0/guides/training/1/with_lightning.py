# file: with_lightning.py
from lightning.pytorch import Trainer
from meson.callbacks.lightning import MesonCallback

def fit(model, data):
    Trainer(max_epochs=6, callbacks=[MesonCallback()]).fit(model, data)
