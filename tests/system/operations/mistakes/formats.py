"""A correct training whose log and model file show the number of its starts. With `wrong`, its array differs too."""

import json
import struct
import sys
from pathlib import Path

import meson

file = Path("out/state")
done = json.loads(file.read_text()) if file.exists() else 0
with open("out/notes.txt", "a") as notes:
    print(f"starting at epoch {done + 1}", file=notes)
for epoch in range(done + 1, 3):
    file.write_text(json.dumps(epoch))
    meson.checkpoint()
Path("model.bin").write_bytes(bytes([0, 7, done]))
if "wrong" in sys.argv:
    header = b"{'descr': '<f4', 'fortran_order': False, 'shape': (3,)}\n"
    numbers = struct.pack("<3f", 1, 2, 3 + done / 4)
    Path("weights.npy").write_bytes(b"\x93NUMPY\x01\x00" + struct.pack("<H", len(header)) + header + numbers)
