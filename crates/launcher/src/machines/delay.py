"""Connects two new network devices, and delays each frame. Not every kernel has netem.

Arguments: the delay in seconds, and the two names. It ends with its standard input.
"""

import asyncio
import fcntl
import os
import struct
import sys

# https://docs.kernel.org/networking/tuntap.html
TUNSETIFF = 0x400454CA
TAP_WITHOUT_HEADER = 0x1002


def device(name: str) -> int:
    file = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(file, TUNSETIFF, struct.pack("16sH22x", name.encode(), TAP_WITHOUT_HEADER))
    return file


def forward(source: int, target: int) -> None:
    loop.call_later(float(sys.argv[1]), os.write, target, os.read(source, 65536))


loop = asyncio.new_event_loop()
near, far = map(device, sys.argv[2:])
loop.add_reader(near, forward, near, far)
loop.add_reader(far, forward, far, near)
loop.add_reader(sys.stdin, loop.stop)
print(flush=True)
loop.run_forever()
