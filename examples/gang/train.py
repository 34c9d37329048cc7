"""Fits a line to points that are distributed over several tasks.

In each round, every task computes the gradient for its own points. The task with rank 0 sends the average to all tasks.
"""

import json
import math
import os
import random
import socket
import time

rank = int(os.environ["MESON_GANG_RANK"])
size = int(os.environ["MESON_GANG_SIZE"])
first, port = os.environ["MESON_GANG_ADDRESSES"].split(",")[0].rsplit(":", 1)  # The task with rank 0.

noise = random.Random(rank)
points = [(x, 3 * x - 1 + noise.gauss(0, 0.1)) for x in (noise.uniform(-1, 1) for _ in range(250))]


def gradient(slope, offset):
    errors = [(slope * x + offset - y, x) for x, y in points]
    mean = lambda values: sum(values) / len(points)
    return [mean(2 * e * x for e, x in errors), mean(2 * e for e, _ in errors), mean(e * e for e, _ in errors)]


def connect():
    """Connects the other tasks to the task with rank 0. They retry, because tasks do not start at the same moment."""
    if rank == 0:
        with socket.create_server(("", int(port))) as server:
            return [server.accept()[0].makefile("rw") for _ in range(size - 1)]
    try:
        host = socket.gethostbyname(first)
    except OSError:
        host = "127.0.0.1"  # On a laptop, the names of the agents are not host names.
    while True:
        try:
            return [socket.create_connection((host, port)).makefile("rw")]
        except ConnectionRefusedError:
            time.sleep(0.05)


def send(peer, numbers):
    peer.write(json.dumps(numbers) + "\n")
    peer.flush()


def average(numbers):
    """Returns the average over all tasks."""
    if rank > 0:
        send(peers[0], numbers)
        return json.loads(peers[0].readline())
    all_numbers = [numbers] + [json.loads(peer.readline()) for peer in peers]
    # The tasks connect in any order, and with `sum` that would change the last digits.
    mean = [math.fsum(column) / size for column in zip(*all_numbers)]
    for peer in peers:
        send(peer, mean)
    return mean


peers = connect()
slope = offset = 0.0
for _ in range(100):
    slope_gradient, offset_gradient, loss = average(gradient(slope, offset))
    slope, offset = slope - 0.5 * slope_gradient, offset - 0.5 * offset_gradient

print(f"task {rank} of {size}: y = {slope:.3f} x {offset:+.3f}, loss {loss:.4f}")
with open(os.environ["MESON_OUTPUT"], "a") as output:
    output.write(f"loss={loss}\nweights={json.dumps([slope, offset])}\n")
