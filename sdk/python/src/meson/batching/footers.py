"""Reads and writes the footer of a Parquet file, which is a struct in the compact protocol of Thrift.

https://github.com/apache/thrift/blob/master/doc/specs/thrift-compact-protocol.md
"""

from __future__ import annotations

import io
from typing import IO, Any

# The type and the value for the number of each field. The value of a list is the type of its items, and the items.
Struct = dict[int, tuple[int, Any]]

I32, BINARY = 5, 8
_BOOLEANS, _INTEGERS, _LISTS, _STRUCT = (1, 2), (4, 5, 6), (9, 10), 12
# In a list, a boolean has a byte. In a struct, its type is its value.
_FIXED_BYTES = {1: 1, 2: 1, 3: 1, 7: 8, 13: 16}


def items(struct: Struct, field: int) -> list[Struct]:
    """Returns a list of structs, which the caller can change."""
    found: list[Struct] = struct[field][1][1] if field in struct else []
    return found


def read(path: str) -> Struct:
    with open(path, "rb") as file:
        _seek(file)
        return _read_struct(file)


def replace(path: str, footer: Struct) -> None:
    with open(path, "r+b") as file:
        _seek(file)
        file.write(encode(footer))
        file.truncate()


def encode(footer: Struct) -> bytes:
    """Returns the end of a file."""
    encoded = _encode(_STRUCT, footer)
    return encoded + len(encoded).to_bytes(4, "little") + b"PAR1"


def _seek(file: IO[bytes]) -> None:
    end = file.seek(-8, io.SEEK_END)
    file.seek(end - int.from_bytes(file.read(4), "little"))


def _read_struct(file: IO[bytes]) -> Struct:
    struct, field = {}, 0
    while byte := file.read(1)[0]:
        step, kind = divmod(byte, 16)
        field = field + step if step else _read(I32, file)
        struct[field] = kind, None if kind in _BOOLEANS else _read(kind, file)
    return struct


def _read(kind: int, file: IO[bytes]) -> Any:
    if kind == _STRUCT:
        return _read_struct(file)
    if kind in _INTEGERS:
        number = _read_varint(file)
        return (number >> 1) ^ -(number & 1)
    if kind in _LISTS:
        count, inner = divmod(file.read(1)[0], 16)
        return inner, [_read(inner, file) for _ in range(count if count < 15 else _read_varint(file))]
    return file.read(_read_varint(file) if kind == BINARY else _FIXED_BYTES[kind])


def _read_varint(file: IO[bytes]) -> int:
    number = shift = 0
    while (byte := file.read(1)[0]) > 127:
        number, shift = number | (byte & 127) << shift, shift + 7
    return number | byte << shift


def _encode(kind: int, value: Any) -> bytes:
    if kind == _STRUCT:
        parts, last = [], 0
        for field, (inner, item) in sorted(value.items()):
            step, last = field - last, field
            parts.append(bytes([step * 16 + inner]) if 0 < step < 16 else bytes([inner]) + _encode(I32, field))
            parts.append(b"" if inner in _BOOLEANS else _encode(inner, item))
        return b"".join(parts) + b"\0"
    if kind in _INTEGERS:
        return _varint((value << 1) ^ (value >> 63))
    if kind in _LISTS:
        inner, listed = value
        start = bytes([min(len(listed), 15) * 16 + inner]) + (_varint(len(listed)) if len(listed) >= 15 else b"")
        return start + b"".join(_encode(inner, it) for it in listed)
    return (_varint(len(value)) if kind == BINARY else b"") + bytes(value)


def _varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + _varint(number >> 7)
