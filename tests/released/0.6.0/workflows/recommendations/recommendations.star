"""Trains a global and several regional recommendation models, and publishes the best when it is stable."""

cohort  = param("cohort", default = "2026-11", doc = "month to train on")
ratings = param("ratings", type = "string", doc = "file with lines like user::movie::rating::time")

# The data is small, so a fast start of the JVM matters more than its optimizations.
small = {"spark.driver.extraJavaOptions": "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC",
         "spark.sql.shuffle.partitions": "1", "spark.log.level": "WARN"}

get_users = hive(query = "cohort.sql", outputs = ["users"], conf = small, resources = {"cpus": 1, "mem": "1g"})
wrangle   = python(call = "steps.py:wrangle", inputs = {"users": get_users.users}, outputs = ["ratings", "regions"])

train_all = spark(app = "train_global.py", args = [wrangle.ratings, "${{ round }}"], version = "3.5",
                  conf = small, resources = {"cpus": 1, "mem": "1g"},
                  produces = artifact("global_model", id = "global-${{ params.cohort }}-${{ round }}"))
check_all = python(call = "steps.py:check", inputs = {"model": train_all.global_model, "ratings": wrangle.ratings},
                   outputs = ["score"])

train_one = r(call = "train_regional.R:train", inputs = {"ratings": wrangle.ratings}, outputs = ["rmse", "model"],
              retries = 3)
check_one = python(call = "steps.py:check_regional", inputs = {"rmse": train_one.rmse, "ratings": wrangle.ratings},
                   outputs = ["score"])

select    = python(call = "steps.py:select", outputs = ["winner", "scores", "model"],
                   inputs = {"everywhere": check_all.score, "global_model": train_all.global_model,
                             "regional": check_one.score, "regional_models": train_one.model})
validate  = python(call = "steps.py:is_stable", inputs = {"score": check_all.score}, outputs = ["stable"])
publish   = docker(image = "model-publisher", args = ["${{ select.winner }}", "${{ params.cohort }}"],
                   inputs = {"model": select.model, "scores": select.scores},
                   produces = artifact("published_model", id = "published-${{ params.cohort }}"))

workflow(
    name = "recommendations",
    params = [cohort, ratings],
    flow = repeat(
            do = get_users >> wrangle
                >> (train_all >> check_all
                    | for_each(over = {"region": wrangle.regions}, do = train_one >> check_one, max_parallel = 8))
                >> select >> validate,
            until = "validate.stable",
            max_rounds = 3,
        )
        >> publish,
)
