"""Saves and restores the generators of random numbers that a training with PyTorch uses."""

from __future__ import annotations

import random
import sys
from collections.abc import Iterable
from typing import Any

import torch


def _generators(loaders: Iterable[Any]) -> list[Any]:
    owners = [it for loader in loaders for it in (loader, getattr(loader, "sampler", None))]
    found = [getattr(it, "generator", None) for it in owners]
    return [torch.default_generator, *(it for it in found if isinstance(it, torch.Generator))]


def save(loaders: Iterable[Any], device: Any) -> dict[str, Any]:
    states = {"python": random.getstate(), "torch": [it.get_state() for it in _generators(loaders)]}
    if numpy := sys.modules.get("numpy"):
        states["numpy"] = numpy.random.get_state()
    if device.type == "cuda":
        states["cuda"] = torch.cuda.get_rng_state(device)
    return states


def restore(states: dict[str, Any], loaders: Iterable[Any], device: Any) -> None:
    random.setstate(states["python"])
    for generator, state in zip(_generators(loaders), states["torch"]):
        generator.set_state(state)
    if "numpy" in states:
        sys.modules["numpy"].random.set_state(states["numpy"])
    if "cuda" in states and device.type == "cuda":
        torch.cuda.set_rng_state(states["cuda"], device)
