# file: gpu.py
import os
from meson import step, workflow

@step(resources={"gpus": 1, "cpus": 4, "mem": "16g"})
def train():
    print(os.environ["CUDA_VISIBLE_DEVICES"])

@workflow
def gpu():
    train()
