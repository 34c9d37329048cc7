"""The workflow of recommendations.star, in Python: `mesonctl run recommendations.py --param ratings=…`."""

from __future__ import annotations

from typing import Annotated

import steps

from meson import artifact, docker, for_each, hive, parallel, r, repeat, sequence, spark, step, workflow

# The data is small, so a fast start of the JVM matters more than its optimizations.
SMALL = {
    "spark.driver.extraJavaOptions": "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC",
    "spark.sql.shuffle.partitions": "1",
    "spark.log.level": "WARN",
}
JVM = {"cpus": 1, "mem": "1g"}

wrangle = step(outputs=["ratings", "regions"])(steps.wrangle)
check_all = step(name="check_all", outputs=["score"])(steps.check)
check_one = step(name="check_one", outputs=["score"])(steps.check_regional)
select = step(outputs=["winner", "scores", "model"])(steps.select)
validate = step(name="validate", outputs=["stable"])(steps.is_stable)


@workflow(name="recommendations-python")
def recommendations(
    ratings: Annotated[str, "file with lines like user::movie::rating::time"],
    cohort: Annotated[str, "month to train on"] = "2026-11",
) -> None:
    """Trains a global and several regional recommendation models, and publishes the best when it is stable."""
    with repeat(max_rounds=3) as loop:
        users = hive("cohort.sql", name="get_users", outputs=["users"], conf=SMALL, resources=JVM)
        split, regions = wrangle(users, ratings)
        with parallel():
            with sequence():
                model = spark(
                    "train_global.py",
                    [split, loop.round],
                    name="train_all",
                    version="3.5",
                    conf=SMALL,
                    resources=JVM,
                    produces=artifact("global_model", id="global-${{ params.cohort }}-${{ round }}"),
                )
                everywhere = check_all(model, split)
            with for_each(region=regions, max_parallel=8) as region:
                rmse, regional_model = r(
                    call="train_regional.R:train",
                    name="train_one",
                    inputs={"ratings": split},
                    outputs=["rmse", "model"],
                    retries=3,
                )
                regional = check_one(region, rmse, split)
        winner, scores, best = select(everywhere, regional, model, regional_model)
        loop.until(validate(everywhere))
    docker(
        "model-publisher",
        [winner, cohort],
        name="publish",
        inputs={"model": best, "scores": scores},
        produces=artifact("published_model", id="published-${{ params.cohort }}"),
    )
