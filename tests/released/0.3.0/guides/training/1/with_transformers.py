# file: with_transformers.py
import os
import meson
from transformers import Trainer, TrainerCallback, TrainingArguments
from transformers.trainer_utils import get_last_checkpoint

class Commit(TrainerCallback):
    def on_save(self, args, state, control, **others):
        meson.checkpoint()

def fit(model, data):
    folder = os.path.relpath(meson.checkpoint_dir())
    arguments = TrainingArguments(folder, save_steps=100, save_total_limit=1, report_to="tensorboard")
    trainer = Trainer(model, arguments, train_dataset=data, callbacks=[Commit()])
    trainer.train(resume_from_checkpoint=get_last_checkpoint(folder))
