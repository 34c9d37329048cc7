"""A dynamic workflow that calls a step with a secret. This is the copy for <label>."""

import os
from pathlib import Path

from meson import secret, step, workflow


@step(env={"KEY": secret("chaos_key")})
def sign(text: str) -> str:
    return f"{text}/{os.environ['KEY'].rpartition('-')[2]}"


@workflow(dynamic=True, region="<region>")
def chaos_dynamic(rows: Path) -> None:
    print(sign(rows.read_text()))
