"""Workflows for the images of `build.py`."""

import os
from importlib import import_module
from pathlib import Path

from meson import step, workflow

IMAGE = "localhost/meson-functions:python"


@step
def fit(data: Path, note: str) -> Path:
    """Returns a folder outside of its own one, with a link into the model cache."""
    import_module("only_here")
    cached = Path(os.environ["XDG_CACHE_HOME"], "weights")
    cached.write_text(data.read_text() + note)
    Path("/tmp/model").mkdir()
    Path("/tmp/model/weights").symlink_to(cached)
    return Path("/tmp/model")


@step
def refuse() -> None:
    raise KeyError("no rows")


@step(image=IMAGE)
def cached_models() -> list[str]:
    return os.listdir(os.environ["XDG_CACHE_HOME"])


@workflow(dynamic=True, defaults={"image": IMAGE, "retries": 0})
def dynamic() -> str:
    import_module("only_here")
    Path("data").write_text("from ")
    model = fit(Path("data"), "s3://bucket/meson")
    try:
        refuse()
    except KeyError:
        return (model / "weights").read_text()
    return "no exception"


@workflow
def graph() -> None:
    dynamic()
    cached_models.with_options(name="own")()
    cached_models.with_options(name="other", owner="ads")()
    cached_models.with_options(name="empty", image="localhost/meson-functions:empty")()
