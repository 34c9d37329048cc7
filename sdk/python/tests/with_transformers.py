"""The training of `with_lightning.py` for Transformers."""

import hashlib
import os

import torch
from transformers import EarlyStoppingCallback, Trainer, TrainerCallback, TrainingArguments

from meson.callbacks.transformers import train


class Model(torch.nn.Sequential):
    def forward(self, inputs, labels):
        guess = super().forward(inputs)
        return {"loss": (guess - labels).square().mean(), "logits": guess}


def fit(rate, on_step, with_meson, end):
    class Steps(TrainerCallback):
        def on_step_begin(self, args, state, control, **others):
            on_step(state.global_step)

    torch.manual_seed(1)
    rows = torch.randn(16 * int(os.environ.get("WORLD_SIZE", 1)), 4)
    data = [{"inputs": it, "labels": it.sum(0, keepdim=True)} for it in rows]
    model = Model(torch.nn.Linear(4, 8), torch.nn.Dropout(0.2), torch.nn.Linear(8, 1))
    settings = {
        "epochs": {"save_strategy": "epoch"},
        "steps": {"max_steps": 14, "save_steps": 2},
        "early": {"save_strategy": "epoch", "load_best_model_at_end": True, "metric_for_best_model": "rank"},
    }
    arguments = TrainingArguments(
        os.path.abspath(f"out-{rate}-{end}-{with_meson}"),
        num_train_epochs=5,
        per_device_train_batch_size=4,
        learning_rate=rate,
        eval_strategy="epoch",
        logging_strategy="epoch",
        save_total_limit=1,
        use_cpu=True,
        disable_tqdm=True,
        report_to="none",
        **settings[end],
    )
    trainer = Trainer(
        model,
        arguments,
        train_dataset=data,
        eval_dataset=data,
        compute_metrics=lambda _: {"rank": -trainer.state.global_step},
        callbacks=[Steps(), *([EarlyStoppingCallback(3)] if end == "early" else [])],
    )
    assert arguments.world_size == int(os.environ.get("WORLD_SIZE", 1))
    torch.manual_seed(int(os.environ.get("RANK", 0)))
    result = train(trainer) if with_meson else trainer.train()
    values = [it.tolist() for it in (*model.parameters(), torch.rand(1))]
    return hashlib.sha256(repr([values, result.global_step]).encode()).hexdigest()
