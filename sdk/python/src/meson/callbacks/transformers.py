"""Checkpoints and metrics for a `Trainer` of Transformers.

The trainer saves to its `output_dir` as usual. Meson's checkpoint has the last and the best of these folders.
"""

from __future__ import annotations

import math
from pathlib import Path
from typing import Any

import torch
from accelerate.utils import broadcast_object_list
from transformers import TrainerCallback
from transformers.trainer_utils import TrainOutput

from .. import MesonError
from .._runtime import training
from ._shared import Progress, copy, folders, keep, scalars

# This file in a checkpoint means that a callback has ended the training early.
_STOPPED = "stopped"


def train(trainer: Any, **options: Any) -> Any:
    """Calls `trainer.train(**options)` with a callback that logs each metric and commits each save.

    The training continues from the last committed checkpoint. A callback alone could not select it.
    """
    args = trainer.args
    if args.save_strategy == "no" or args.save_only_model:
        raise MesonError(
            'cannot commit checkpoints of this Trainer: it does not save its state; set save_strategy="epoch" or '
            '"steps", and remove save_only_model'
        )
    callback = _Callback(trainer)
    if last := callback.restore():
        options["resume_from_checkpoint"] = last
    settings = {"restore_callback_states_from_checkpoint": True, "eval_on_start": False} if last else {}
    before = {name: getattr(args, name) for name in settings}
    vars(args).update(settings)
    trainer.add_callback(callback)
    try:
        return trainer.train(**options)
    except _Finished:
        return _finish(trainer, last)
    finally:
        trainer.remove_callback(callback)
        vars(args).update(before)


class _Finished(Exception):
    """The checkpoint is from the end of the training. The trainer would run at least one more step."""


def _finish(trainer: Any, last: str | None) -> Any:
    trainer._load_rng_state(last)
    if trainer.args.load_best_model_at_end and trainer.state.best_model_checkpoint:
        trainer._load_best_model()
    trainer.callback_handler.on_train_end(trainer.args, trainer.state, trainer.control)
    trainer.is_in_train = False
    return TrainOutput(trainer.state.global_step, math.nan, {})


class _Callback(TrainerCallback):  # type: ignore[misc]
    def __init__(self, trainer: Any) -> None:
        self._trainer = trainer
        self._output = Path(trainer.args.output_dir)
        [number] = broadcast_object_list([training.begin_training() if trainer.is_world_process_zero() else None])
        self._folder, self._first = folders(number)
        self._progress = Progress()
        self._is_resumed = self._saves_after_epoch = False

    def restore(self) -> str | None:
        """Copies the committed folders to `output_dir`, and returns the newest one."""
        names = sorted((it.name for it in self._first.glob("checkpoint-*")), key=lambda it: int(it.split("-")[1]))
        if self._trainer.is_local_process_zero():
            for name in names:
                # Rank 0 has the model, and each task has its own random states.
                for folder in dict.fromkeys([self._first, self._folder]):
                    copy(folder / name, self._output / name)
        self._trainer.accelerator.wait_for_everyone()
        self._is_resumed = bool(names)
        return str(self._output / names[-1]) if names else None

    def on_train_begin(self, args: Any, state: Any, control: Any, **others: Any) -> None:
        if not self._is_resumed:
            return
        # An absolute `output_dir` can differ between attempts.
        if (best := self._output / f"checkpoint-{state.best_global_step}").exists():
            state.best_model_checkpoint = str(best)
        if state.global_step >= state.max_steps or (self._first / _STOPPED).exists():
            raise _Finished

    def on_prediction_step(self, args: Any, state: Any, control: Any, **others: Any) -> None:
        if state.is_world_process_zero:
            self._progress.report(state.global_step / max(state.max_steps, 1), f"step {state.global_step}")

    def on_step_end(self, args: Any, state: Any, control: Any, **others: Any) -> None:
        self.on_prediction_step(args, state, control)
        if self._must_stop():
            control.should_save = True
        # A resumed training would skip the evaluation that follows this step.
        ends_epoch = float(state.epoch).is_integer() or control.should_training_stop
        if control.should_save and ends_epoch and args.eval_strategy == "epoch":
            control.should_save, self._saves_after_epoch = False, True

    def _must_stop(self) -> bool:
        """Returns the same in all processes, because they save together."""
        accelerator, has_notice = self._trainer.accelerator, training.must_stop()
        if accelerator.num_processes == 1:
            return has_notice
        return bool(accelerator.reduce(torch.tensor(float(has_notice), device=accelerator.device), "sum"))

    def on_epoch_end(self, args: Any, state: Any, control: Any, **others: Any) -> None:
        control.should_save |= self._saves_after_epoch
        self._saves_after_epoch = False

    def on_log(self, args: Any, state: Any, control: Any, logs: dict[str, Any], **others: Any) -> None:
        if state.is_world_process_zero:
            training.log(scalars(logs), step=state.global_step)

    def on_save(self, args: Any, state: Any, control: Any, **others: Any) -> None:
        self._trainer.accelerator.wait_for_everyone()
        if state.is_local_process_zero:
            names = [f"checkpoint-{step}" for step in (state.best_global_step, state.global_step) if step]
            if not (self._output / names[-1]).exists():
                raise MesonError(
                    f"cannot commit {self._output / names[-1]}: it is missing, perhaps because save_total_limit "
                    "has kept the checkpoint of another training; give each training its own output_dir"
                )
            keep({name: self._output / name for name in names}, self._folder)
            if control.should_training_stop and state.global_step < state.max_steps:
                (self._folder / _STOPPED).touch()
            training.checkpoint()
        self._trainer.accelerator.wait_for_everyone()
