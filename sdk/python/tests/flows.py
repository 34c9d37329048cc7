"""Workflows of the SDK for the comparison with flows.star files: see test_equality.py."""

from __future__ import annotations

from typing import Annotated, Any

from meson import (
    File,
    after,
    alias,
    approval,
    artifact,
    auto,
    batches,
    command,
    concat,
    cron,
    docker,
    external,
    for_each,
    gang,
    integers,
    log_uniform,
    promote,
    uniform,
    hive,
    noop,
    on_signal,
    otherwise,
    parallel,
    python,
    r,
    repeat,
    scala,
    scheduled_at,
    secret,
    sequence,
    spark,
    step,
    text,
    wait_for,
    when,
    workflow,
)


@step
def split(month: str) -> list[str]:
    return [month]


@step
def fit(part: str, depth: int = 3) -> float:
    return len(part) / depth


@step
def report(models: list[Any]) -> None:
    print(models)


@step
def check(models: list[Any]) -> bool:
    return len(models) > 1


@workflow
def in_order(month: str = "2026-12") -> None:
    """Runs steps one after the other."""
    report([split(month)])


@workflow
def at_the_same_time() -> None:
    with parallel():
        fit("a", 2)
        with sequence():
            parts = split("b")
            report(parts)


@workflow
def with_edges() -> None:
    with parallel():
        parts = split("a")
        first, second = fit.map(parts), check(parts)
        report([first, second])
    with parallel():
        left, right = split("l"), split("r")
        check([left, right])
        check.with_options(requirements="requirements.txt")(right)


@workflow
def over_a_list() -> None:
    fit.map(["a", "b"], depth=range(2, 4), max_parallel=8, max_failures="10%")


@workflow
def over_an_output(month: str) -> None:
    report(fit.map(split(month)))


@workflow
def nested(months: list[str]) -> None:
    with for_each(month=months, max_parallel=2) as month:
        fit.partial(depth=5).map(split(month))
    report(["done"])


@workflow
def with_conditions(rounds: int = 2) -> None:
    with repeat(max_rounds=5) as loop:
        models = fit.map(["a"], depth=[2, 4])
        good = check(models)
        loop.until(good)
    with when(good):
        report(models)
    with otherwise():
        report([])


@step(
    title="Train the ranking model",
    env={"THREADS": 2, "PASSWORD": secret("db-password")},
    outputs=["rmse"],
    produces=artifact("model", id="model-${{ params.cohort }}"),
    resources={"cpus": 2, "mem": "4g", "disk": "10g", "gpus": 1, "ports": 1},
    where="attributes.disk == 'ssd'",
    prefer="zone != 'c'",
    spread="zones",
    preemptible=True,
    limits={"warehouse": 1},
    retries=0,
    timeout="2h",
    unreachable="wait",
    deadline="1d",
    region=["eu", "us"],
    owner="ads",
)
def train(cohort: str) -> dict[str, Any]:
    return {"rmse": 0.5, "model": File("model")}


@step(
    resources=auto(cpus=1, mem="1g", max_mem="8g", max_cpus=4),
    gang=gang(4, same_zone=True),
    pool="gpu",
    unreachable="10m",
)
def validate(model: File) -> float:
    return 1.0


@workflow(
    name="all-options",
    owner="team",
    region="eu",
    replication="global",
    retention="30d",
    schedule=cron("0 6 * * 1", timezone="Europe/Berlin", overlap="queue", catchup="6h", jitter="5m"),
    deadline="2h",
    notify={"my-team": ["recovered", "failed", "late"]},
    max_runs=2,
    triggers=[after("prepare"), on_signal("ready")],
)
def with_options(
    cohort: Annotated[str, "month to train on"] = "2026-11",
    count: int = 3,
    rate: float = 0.5,
    dry: bool = False,
    regions: list[str] = ["eu"],  # noqa: B006
    more: Any = {"a": [1, None]},  # noqa: B006
) -> None:
    """Uses all options."""
    model = train(cohort)["model"]
    validate(model)
    validate.with_options(name="again", retries=5)(model)


@step(requirements="requirements.txt", cache=True, where="zone == 'c'", region="eu")
def with_packages(part: str = "a") -> int:
    return len(part)


@step(lock="uv.lock", produces=artifact("table", id="1", shared=True))
def with_lock(count: int) -> File:
    return File(str(count))


@workflow
def packages() -> None:
    with_lock(with_packages())
    with_packages.with_options(name="again")("b")


@workflow
def with_programs(month: str = "2026-12") -> None:
    ready = wait_for("data", where="signal.month == params.month", outputs=["rows"], timeout="1h30m", name="ready")
    rows = hive("q.sql", outputs=["rows"], vars={"limit": ready}, conf={"a": 1}, database="d", name="rows")
    model = spark("job.py", [rows, 3], version="3.5", produces=artifact("model", id="m"), name="model")
    fitted = r(call="fit.R:fit", inputs={"model": model}, outputs=["rmse"], resources={"mem": "1.5Gi"}, name="fitted")
    review = approval(text("Publish ", fitted, "?"), choices=["yes", "no"], name="review")
    with when(review["choice"] == "yes"):
        docker("packer", [month], mounts=["/a:/b"], env={"AT": scheduled_at()}, name="pack")
    python("job.py", ["--fast", True], cache=True, name="job")
    scala("a.scala", name="old")
    noop(name="done")
    external("s3://lake/a", read_only_inputs=True, one_log=True, name="lake")
    command(text("echo ", month), cleanup=True, name="tidy")


@workflow
def with_a_carried_value() -> None:
    parts = split("a")
    with repeat() as loop:
        parts = split(parts)
        loop.until(check(parts))


@workflow
def in_pairs() -> None:
    fit.map(["a", "b"], depth=[1, 2], zip=True)


@workflow
def in_batches(rows: list) -> None:
    own = fit.with_options(requirements="requirements.txt", pool="gpu")
    fitted = concat(own.map(batches(rows, 100, format="csv", header_lines=0, quotes="none")), skip_missing=True, header_lines=2)
    check.map(batches([1, 2, 3], 2))
    report(fitted)


@workflow
def with_a_search() -> None:
    champion = alias("model@champion", name="champion")
    own = fit.with_options(priority=-3, max_silence="5m")
    best = own.search({"part": ["a", "b", "c"], "depth": integers(1, 9)}, minimize="loss", trials=30, seed=5)
    space = {"models": log_uniform(0.001, 10)}
    check.search(space, maximize="ok", sampler="random", first_rung=2, reduction=4, max_parallel=2)
    split.search({"month": uniform(-1, 1)}, minimize="loss")
    report(champion)
    promote(best.result, "model@champion", name="publish")
