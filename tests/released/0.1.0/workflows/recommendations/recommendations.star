"""Recommendation models: one global, one per region, published when stable."""

cohort  = param("cohort", default = "2026-11", doc = "month to train on")
ratings = param("ratings", type = "string", doc = "file of ratings, user::movie::rating::time a line")

# The sample is small: a JVM that starts fast beats one that ends up fast.
small = {"spark.driver.extraJavaOptions": "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC",
         "spark.sql.shuffle.partitions": "1", "spark.log.level": "WARN"}

get_users = hive(query = "cohort.sql", outputs = ["users"], conf = small, resources = {"cpus": 1, "mem": "1g"})
wrangle   = python(script = "wrangle.py", args = [get_users.users, "${{ params.ratings }}"],
                   outputs = ["ratings", "regions"])

train_all = spark(app = "train_global.py", args = [wrangle.ratings, "${{ round }}"], version = "3.5",
                  conf = small, resources = {"cpus": 1, "mem": "1g"},
                  produces = artifact("global_model", id = "global-${{ params.cohort }}-${{ round }}"))
check_all = python(script = "check.py", inputs = {"model": train_all.global_model, "ratings": wrangle.ratings},
                   outputs = ["score"])

train_one = r(script = "train_regional.R", args = ["--region", "${{ region }}"],
              inputs = {"ratings": wrangle.ratings}, outputs = ["rmse", "model"], retries = 3)
check_one = python(script = "check_regional.py", args = ["${{ region }}", "${{ train_one.rmse }}"],
                   inputs = {"ratings": wrangle.ratings}, outputs = ["score"])

select    = python(script = "select_winner.py", outputs = ["winner", "scores", "model"],
                   inputs = {"global": check_all.score, "global_model": train_all.global_model,
                             "regional": check_one.score, "regional_models": train_one.model})
validate  = python(script = "stable.py", inputs = {"score": check_all.score}, outputs = ["stable"])
publish   = docker(image = "model-publisher", args = ["${{ select.winner }}", "${{ params.cohort }}"],
                   inputs = {"model": select.model, "scores": select.scores},
                   produces = artifact("published_model", id = "published-${{ params.cohort }}"))

workflow(
    name = "recommendations",
    params = [cohort, ratings],
    flow = start
        >> repeat(
            do = get_users >> wrangle
                >> (train_all >> check_all
                    | for_each(over = {"region": wrangle.regions}, do = train_one >> check_one, max_parallel = 8))
                >> select >> validate,
            until = "validate.stable",
            max_rounds = 3,
        )
        >> publish
        >> end,
)
