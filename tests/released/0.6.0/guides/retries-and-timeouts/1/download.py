# file: download.py
import os
from meson import step, workflow

@step(retries=3, timeout="10m")
def fetch():
    attempt = os.environ["MESON_ATTEMPT"]
    print("attempt", attempt)
    if attempt == "1":
        raise ConnectionError("the server is busy")

@workflow
def download():
    fetch()
