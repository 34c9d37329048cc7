import csv
import shutil
import zlib
from pathlib import Path


def wrangle(users, ratings):
    """Selects the ratings of the cohort, and splits them into training and test data."""
    region_of = {row["user"]: row["region"] for row in read(users, delimiter="\t")}
    if not region_of:
        raise ValueError(f"{users}: no user in the cohort")
    split = Path("split")
    split.mkdir()
    counts = {"train": 0, "test": 0}
    with open(ratings) as source, open(split / "train.csv", "w") as train, open(split / "test.csv", "w") as test:
        for file in train, test:
            file.write("user,movie,rating,region\n")
        for line in source:
            user, movie, rating, _ = line.strip().split("::")
            if user in region_of:
                held_out = zlib.crc32(f"{user}:{movie}".encode()) % 5 == 0
                counts["test" if held_out else "train"] += 1
                (test if held_out else train).write(f"{user},{movie},{rating},{region_of[user]}\n")
    print(f"{len(region_of)} users, {counts['train']} training ratings, {counts['test']} test ratings")
    return {"ratings": split, "regions": sorted(set(region_of.values()))}


def check(model, ratings):
    """Computes the error of the global model, the error of always predicting the mean, and the difference between two
    trainings.
    """
    predictions = [row for file in sorted(model.glob("predictions/*.csv")) for row in read(file)]
    actual, first, second = (column(predictions, name) for name in ("rating", "prediction", "second"))
    return {
        "model": "global",
        "ratings": len(actual),
        "rmse": rms(actual, first),
        "baseline": rms(actual, mean(column(read(ratings / "train.csv"), "rating"))),
        "spread": rms(first, second),
    }


def check_regional(region, rmse, ratings):
    """Compares the error of a regional model with the error of always predicting the mean."""
    train, test = (
        column([row for row in read(ratings / f"{part}.csv") if row["region"] == region], "rating")
        for part in ("train", "test")
    )
    return {"model": region, "ratings": len(test), "rmse": rmse, "baseline": rms(test, mean(train))}


def select(everywhere, regional, global_model, regional_models):
    """Selects the better predictor of the test ratings: the global model, or the regional models together."""
    squares = sum(score["ratings"] * score["rmse"] ** 2 for score in regional)
    together = (squares / sum(score["ratings"] for score in regional)) ** 0.5
    winner = "global" if everywhere["rmse"] <= together else "regional"
    print(f"global {everywhere['rmse']:.4f}, regional {together:.4f}: {winner} wins")
    model = Path("model")
    if winner == "global":
        shutil.copytree(global_model, model / "global")
    else:
        model.mkdir()
        for score, path in zip(regional, regional_models):
            shutil.copy(path, model / f"{score['model']}.rds")
    return {"winner": winner, "scores": [everywhere, *regional], "model": model}


def is_stable(score):
    """Decides whether the global model is stable: it must be better than always predicting the mean, and two trainings
    must differ by less than 10 % of the error.
    """
    return score["rmse"] < score["baseline"] and score["spread"] < 0.1 * score["rmse"]


def read(path, **options):
    with open(path) as file:
        return list(csv.DictReader(file, **options))


def column(rows, name):
    return [float(row[name]) for row in rows]


def mean(values):
    return sum(values) / len(values)


def rms(actual, guesses):
    """Returns the root mean square error. `guesses` is a list, or one guess for all."""
    if isinstance(guesses, float):
        guesses = [guesses] * len(actual)
    return mean([(value - guess) ** 2 for value, guess in zip(actual, guesses)]) ** 0.5
