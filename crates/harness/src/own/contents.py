"""Prints the content of a pickle, a file of PyTorch or a zip file as JSON, and runs none of its code.

Equal objects can have different pickles, for example after a checkpoint was loaded. Zip files contain times.
"""

from __future__ import annotations

import hashlib
import json
import pickle
import sys
import zipfile
from typing import IO, Any

# A longer list becomes its digest.
_MOST_ITEMS = 100


class _Object:
    """Stands for each class and function in a pickle."""

    arguments: tuple[object, ...]
    state: object
    items: dict[object, object]
    elements: list[object]

    def __new__(cls, *arguments: object, **named: object) -> _Object:
        self = super().__new__(cls)
        self.arguments, self.state, self.items, self.elements = arguments, None, {}, []
        self.items.update(named.items())
        return self

    def __call__(self, *arguments: object) -> _Object:
        return _Object(self, *arguments)

    def __setstate__(self, state: object) -> None:
        self.state = state

    def __setitem__(self, key: object, value: object) -> None:
        self.items[key] = value

    def extend(self, elements: list[object]) -> None:
        self.elements.extend(elements)


class _Reader(pickle.Unpickler):
    def __init__(self, file: IO[bytes], storages: dict[str, str]) -> None:
        super().__init__(file)
        self._storages = storages

    def find_class(self, module: str, name: str) -> Any:
        return type(f"{module}.{name}", (_Object,), {})

    def persistent_load(self, id: Any) -> Any:
        # PyTorch writes ("storage", type, key, device, length).
        return [id[1], self._storages[id[2]]] if self._storages else id


def _digest(file: IO[bytes]) -> str:
    digest = hashlib.sha256()
    while block := file.read(1 << 20):
        digest.update(block)
    return f"sha256:{digest.hexdigest()}"


def _describe(value: object, around: tuple[int, ...] = ()) -> object:
    if value is None or isinstance(value, (bool, str)):
        return value
    if isinstance(value, (int, float)):
        return value if abs(value) < 1 << 63 else repr(value)
    if isinstance(value, (bytes, bytearray, memoryview)):
        return f"sha256:{hashlib.sha256(value).hexdigest()}"
    if isinstance(value, type):
        return value.__name__
    if id(value) in around:
        return "(itself)"
    around = (*around, id(value))
    if isinstance(value, _Object):
        fields = dict(value.items)
        fields.update(value.state if isinstance(value.state, dict) else {"(state)": value.state})
        # An OrderedDict and a dict with the same items are equal.
        is_plain = type(value).__name__ == "collections.OrderedDict"
        fields["(data)"] = None if is_plain else [type(value), value.arguments, value.elements]
        return _describe({key: it for key, it in fields.items() if it is not None}, around)
    if isinstance(value, dict):
        return {str(_describe(key, around)): _describe(it, around) for key, it in value.items()}
    assert isinstance(value, (list, tuple, set, frozenset))
    items = [_describe(it, around) for it in value]
    if isinstance(value, (set, frozenset)):
        items.sort(key=repr)
    return items if len(items) <= _MOST_ITEMS else _describe(json.dumps(items, sort_keys=True).encode())


def _read(path: str) -> object:
    with open(path, "rb") as file:
        if file.read(2) != b"PK":
            file.seek(0)
            return {"(value)": _describe(_Reader(file, {}).load()), "(rest)": _digest(file)}
    with zipfile.ZipFile(path) as archive:
        members = {name: _digest(archive.open(name)) for name in archive.namelist()}
        main = next((it for it in members if it.endswith("/data.pkl") and it.count("/") == 1), None)
        if main is None:
            return members
        storages = {name.rpartition("/")[2]: it for name, it in members.items()}
        return _describe(_Reader(archive.open(main), storages).load())


if __name__ == "__main__":
    json.dump(_read(sys.argv[1]), sys.stdout)
