"""Prints the results of the options of batches, and checks that steps accept their options for packages."""

from pathlib import Path

import meson

Path("rows.csv").write_text('Sales\nname,count\n"a\\"\nb",1\nc,2\n')
parts = meson.batches(Path("rows.csv"), 1, header_lines=2, quotes="backslash")
print("batches", [part.read_text() for part in parts])
print("concat", repr(meson.concat(parts, header_lines=2).read_text()))
print("concat of dicts", meson.concat([{"scores": [1]}, {"scores": [2]}]))


def one() -> int:
    return 1


for options in [{"image": "python:3.13"}, {"same_packages": True}]:
    print(options, meson.step(**options)(one)())
