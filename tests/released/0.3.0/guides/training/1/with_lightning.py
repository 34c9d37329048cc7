# file: with_lightning.py
import meson
from lightning.pytorch import Trainer
from lightning.pytorch.callbacks import ModelCheckpoint

class Commit(ModelCheckpoint):
    def on_train_epoch_end(self, trainer, module):
        super().on_train_epoch_end(trainer, module)
        trainer.save_checkpoint(meson.checkpoint_dir() / "last.ckpt")
        meson.checkpoint()

    def load_state_dict(self, state):
        def moved(it):
            if isinstance(it, dict):
                return {moved(key): moved(value) for key, value in it.items()}
            return it.replace(state["dirpath"], self.dirpath) if isinstance(it, str) else it
        super().load_state_dict(moved(state))

def fit(model, data):
    last = meson.checkpoint_dir() / "last.ckpt"
    commit = Commit(last.parent, monitor="loss")
    Trainer(max_epochs=6, callbacks=[commit]).fit(model, data, ckpt_path=last if last.exists() else None)
    return type(model).load_from_checkpoint(commit.best_model_path)
