"""The hooks of `MesonCallback`, for both packages of Lightning.

The public hooks cannot resume exactly. They cannot choose the checkpoint, `on_train_epoch_end` comes before the
step of `ReduceLROnPlateau`, and a resumed loop shuffles before it sets the epoch. So the callback also wraps
three methods of its trainer.

    training-N/last.ckpt    Lightning's checkpoint, on rank 0
    training-N/rank-R.pt    what that file lacks, for each process
    training-N/models/      the files of each `ModelCheckpoint`
"""

from __future__ import annotations

import os
from functools import partial
from pathlib import Path
from typing import Any

import torch

from .. import MesonError
from .._runtime import training
from . import _random
from ._shared import Progress, copy, folders, keep, scalars


class Hooks:
    def __init__(self) -> None:
        self._progress = Progress()
        self._fit: _Fit | None = None

    def setup(self, trainer: Any, pl_module: Any, stage: str) -> None:
        self._release()
        if stage == "fit":
            self._fit = _Fit(trainer, self)

    def on_load_checkpoint(self, trainer: Any, pl_module: Any, checkpoint: dict[str, Any]) -> None:
        if self._fit and self._fit.saved:
            self._fit.restore_models(checkpoint["callbacks"])

    def on_fit_start(self, trainer: Any, pl_module: Any) -> None:
        if self._fit and self._fit.saved:
            trainer.should_stop = self._fit.saved["should_stop"]

    def on_train_batch_end(self, trainer: Any, *others: Any, **named: Any) -> None:
        if trainer.is_global_zero:
            # A missing limit is -1 or None.
            shares = trainer.current_epoch / (trainer.max_epochs or -1), trainer.global_step / (trainer.max_steps or -1)
            self._progress.report(max(0, *shares), f"epoch {trainer.current_epoch}, step {trainer.global_step}")

    on_validation_batch_end = on_test_batch_end = on_predict_batch_end = on_train_batch_end

    def on_fit_end(self, trainer: Any, pl_module: Any) -> None:
        if self._fit:
            # If no epoch was left, the code after `fit()` needs this state.
            self._fit.finish_restore()
        self._release()

    def _release(self) -> None:
        if self._fit:
            self._fit.unwrap()
        self._fit = None


class _Fit:
    """One call of `fit()` in one process."""

    def __init__(self, trainer: Any, callback: Hooks) -> None:
        self._trainer, self._callback = trainer, callback
        number = trainer.strategy.broadcast(training.begin_training() if trainer.is_global_zero else None)
        self._folder, self._first = folders(number)
        self._own = self._folder / f"rank-{trainer.global_rank}.pt"
        # The state to continue from. Empty at a fresh start, and once it is restored.
        self.saved = self._read()
        self._logged: dict[str, Any] = dict(self.saved.get("metrics", {}))
        self._wrapped: list[tuple[object, str]] = []
        self._wrap(trainer._checkpoint_connector, "resume_start", self._load)
        self._wrap(trainer.fit_loop, "on_advance_start", self._begin_epoch)
        self._wrap(trainer.fit_loop, "on_advance_end", self._end_epoch)
        training.separate_event_files()

    def _wrap(self, owner: object, name: str, wrapper: Any) -> None:
        setattr(owner, name, partial(wrapper, getattr(owner, name)))
        self._wrapped.append((owner, name))

    def unwrap(self) -> None:
        for owner, name in self._wrapped:
            vars(owner).pop(name, None)

    def _read(self) -> dict[str, Any]:
        if not (self._first / "last.ckpt").exists():
            return {}
        # A continued run can have more processes.
        file = self._own if self._own.exists() else self._first / "rank-0.pt"
        saved: dict[str, Any] = torch.load(file, map_location="cpu", weights_only=False)
        return saved if file == self._own else {**saved, "random": None}

    def _is_active(self) -> bool:
        """Returns False while Lightning's tuner runs the loop, which it does without the callbacks."""
        return self._callback in self._trainer.callbacks

    def _load(self, original: Any, checkpoint_path: object = None, **options: Any) -> None:
        if self.saved and self._is_active():
            checkpoint_path = str(self._first / "last.ckpt")
            if "weights_only" in options:
                # The step has written the file itself, and its hyperparameters can be any objects.
                options["weights_only"] = False
        original(checkpoint_path, **options)

    def _begin_epoch(self, original: Any) -> None:
        if self.saved and self._is_active():
            loop = self._trainer.fit_loop
            # The checkpoint is from between two epochs, so this one is an ordinary epoch.
            for part in (loop, loop.epoch_loop, loop.epoch_loop.val_loop):
                part.on_iteration_done()
            loop._last_train_dl_reload_epoch = self.saved["loaded_in"]
            self.finish_restore()
        original()

    def _end_epoch(self, original: Any) -> None:
        original()
        if self._is_active():
            self._log()
            self._commit()

    def _loaders(self) -> list[Any]:
        return list(getattr(self._trainer.fit_loop._combined_loader, "flattened", ()))

    def finish_restore(self) -> None:
        """Restores the metrics and the random states, which the sanity check and the data loaders have changed."""
        if self.saved:
            self._trainer.callback_metrics.update(self.saved["metrics"])
        if states := self.saved.get("random"):
            _random.restore(states, self._loaders(), self._trainer.strategy.root_device)
        self.saved = {}

    def _log(self) -> None:
        # Each process must read them, because that can synchronize them.
        before, self._logged = self._logged, dict(self._trainer.callback_metrics)
        # An epoch without validation still has the tensors of the last one.
        new = {name: value for name, value in self._logged.items() if value is not before.get(name)}
        if self._trainer.is_global_zero:
            training.log(scalars(new), step=self._trainer.current_epoch - 1)

    def _commit(self) -> None:
        trainer, file = self._trainer, self._folder / "last.ckpt"
        self._folder.mkdir(exist_ok=True)
        trainer.save_checkpoint(file, weights_only=False)
        if file.is_dir() and trainer.num_nodes > 1:
            raise MesonError("cannot commit a sharded checkpoint of several machines; let the strategy save one file")
        state = {
            "random": _random.save(self._loaders(), trainer.strategy.root_device),
            "should_stop": trainer.should_stop,
            "metrics": self._logged,
            "loaded_in": trainer.fit_loop._last_train_dl_reload_epoch,
        }
        torch.save(state, self._own)
        if trainer.is_global_zero:
            self._keep_models()
        trainer.strategy.barrier()
        if trainer.local_rank == 0:
            training.checkpoint()
        trainer.strategy.barrier()

    def _savers(self) -> list[Any]:
        """Returns each `ModelCheckpoint` that writes to a file system."""
        found = [it for it in self._trainer.checkpoint_callbacks if hasattr(it, "best_k_models")]
        return [it for it in found if "://" not in str(it.dirpath)]

    def _keep_models(self) -> None:
        files = {}
        for index, saver in enumerate(self._savers()):
            for path in map(Path, [*saver.best_k_models, saver.best_model_path, saver.last_model_path]):
                if path.is_relative_to(saver.dirpath):
                    files[f"{index}/{path.relative_to(saver.dirpath)}"] = path
        keep(files, self._folder / "models")

    def restore_models(self, states: dict[str, Any]) -> None:
        """Moves the best models to the folder of this attempt. Lightning forgets them if the folder has changed."""
        for index, saver in enumerate(self._savers()):
            if state := states.get(saver.state_key):
                states[saver.state_key] = _moved(state, str(state["dirpath"]), str(saver.dirpath))
                if self._trainer.is_global_zero:
                    copy(self._first / "models" / str(index), Path(saver.dirpath))


def _moved(value: Any, old: str, new: str) -> Any:
    if isinstance(value, dict):
        return {_moved(key, old, new): _moved(it, old, new) for key, it in value.items()}
    is_inside = isinstance(value, str) and (value + os.sep).startswith(old + os.sep)
    return new + value[len(old) :] if is_inside else value
