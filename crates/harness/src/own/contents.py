"""Prints the content of a pickle, a zip file, or a file of PyTorch, numpy or safetensors as JSON.

It runs none of their code.
Equal objects can have different pickles, for example after a checkpoint was loaded. Zip files contain times.
The arguments are the file, and a folder for the numbers of arrays.
`stored.rs` has the forms of arrays and of unknown bytes.
"""

from __future__ import annotations

import array
import ast
import hashlib
import io
import json
import os
import pickle
import sys
import tempfile
import zipfile
from typing import IO, Any

# A longer list becomes an array, or its digest.
_MOST_ITEMS = 100
_NPY = b"\x93NUMPY"
# The types of PyTorch's storages and of safetensors, in the words of numpy.
_TYPES = {
    **{"Double": "f8", "Float": "f4", "Half": "f2", "BFloat16": "bf2", "Long": "i8", "Int": "i4", "Short": "i2"},
    **{"F64": "f8", "F32": "f4", "F16": "f2", "BF16": "bf2", "I64": "i8", "I32": "i4", "I16": "i2"},
    **{"Char": "i1", "I8": "i1"},
}
_BYTES = (bytes, bytearray, memoryview)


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
    def __init__(self, file: IO[bytes], torch: tuple[zipfile.ZipFile, str] | None = None) -> None:
        super().__init__(file)
        self._torch = torch

    def find_class(self, module: str, name: str) -> Any:
        return type(f"{module}.{name}", (_Object,), {})

    def persistent_load(self, id: Any) -> Any:
        if self._torch is None:
            return id
        # PyTorch writes ("storage", type, key, device, length).
        archive, folder = self._torch
        kind = id[1].__name__.rpartition(".")[2].removesuffix("Storage")
        return [id[1], _array(_TYPES.get(kind, "u1"), archive.open(f"{folder}/data/{id[2]}"))]


def _digest(file: IO[bytes], copy: IO[bytes] | None = None) -> str:
    digest = hashlib.sha256()
    while block := file.read(1 << 20):
        digest.update(block)
        if copy:
            copy.write(block)
    return digest.hexdigest()


def _unknown(file: IO[bytes]) -> dict[str, object]:
    return {"(bytes)": _digest(file)}


def _array(kind: str, numbers: IO[bytes]) -> dict[str, object]:
    with tempfile.NamedTemporaryFile(dir=sys.argv[2], delete=False) as copy:
        path = os.path.join(sys.argv[2], _digest(numbers, copy))
    os.replace(copy.name, path)
    return {"(array)": {"kind": kind.lstrip("<|="), "file": path}}


def _describe(value: object, around: tuple[int, ...] = ()) -> object:
    if value is None or isinstance(value, (bool, str)):
        return value
    if isinstance(value, (int, float)):
        return value if abs(value) < 1 << 63 else repr(value)
    if isinstance(value, _BYTES):
        return _unknown(io.BytesIO(value))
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
    return _describe_items(value, around)


def _describe_items(value: Any, around: tuple[int, ...]) -> object:
    # numpy writes the bytes of an array beside its type.
    kind = next((str(it.arguments[0]) for it in value if type(it).__name__ == "numpy.dtype"), None)
    items = [_array(kind, io.BytesIO(it)) if kind and isinstance(it, _BYTES) else _describe(it, around) for it in value]
    if isinstance(value, (set, frozenset)):
        items.sort(key=repr)
    if len(items) <= _MOST_ITEMS:
        return items
    numbers: list[Any] = items
    for number, code, name in [(int, "q", "i8"), (float, "d", "f8")]:
        if all(isinstance(it, number) for it in items):
            return _array(name, io.BytesIO(array.array(code, numbers).tobytes()))
    return f"sha256:{hashlib.sha256(json.dumps(items, sort_keys=True).encode()).hexdigest()}"


def _npy(file: IO[bytes]) -> object:
    """https://numpy.org/doc/stable/reference/generated/numpy.lib.format.html"""
    version = file.read(len(_NPY) + 2)[-2]
    length = int.from_bytes(file.read(2 if version == 1 else 4), "little")
    header = ast.literal_eval(file.read(length).decode())
    kind = str(header["descr"])
    numbers = _describe(_Reader(file).load()) if "|O" in kind else _array(kind, file)
    return [kind, list(header["shape"]), header["fortran_order"], numbers]


def _safetensors(file: IO[bytes]) -> object:
    """https://github.com/huggingface/safetensors#format"""
    length = int.from_bytes(file.read(8), "little")
    header, tensors = json.loads(file.read(length)), []
    header.pop("__metadata__", None)
    for name, it in sorted(header.items()):
        begin, end = it["data_offsets"]
        file.seek(8 + length + begin)
        tensors.append([name, it["shape"], _array(_TYPES.get(it["dtype"], "u1"), io.BytesIO(file.read(end - begin)))])
    return tensors


def _zip(archive: zipfile.ZipFile) -> object:
    names = archive.namelist()
    main = next((it for it in names if it.endswith("/data.pkl") and it.count("/") == 1), None)
    if main is None:
        return {it: (_npy if it.endswith(".npy") else _unknown)(archive.open(it)) for it in names}
    return _describe(_Reader(archive.open(main), (archive, main.partition("/")[0])).load())


def _read(path: str) -> object:
    with open(path, "rb") as file:
        head = file.read(len(_NPY))
        file.seek(0)
        if path.endswith(".safetensors"):
            return _safetensors(file)
        if head == _NPY:
            return _npy(file)
        if head.startswith(b"PK"):
            return _zip(zipfile.ZipFile(file))
        return {"(value)": _describe(_Reader(file).load()), "(rest)": _unknown(file)}


if __name__ == "__main__":
    json.dump(_read(sys.argv[1]), sys.stdout)
