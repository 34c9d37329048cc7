"""Has a training in one group of shards. `regions.py` replaces the values in the next line."""

region, replication = "eu", "regional"
hold = param(default = 1)
train = command(
    run = "sh train.sh 1 ${{ params.hold }} ${{ run.id }}",
    files = ["train.sh"],
    outputs = ["epochs"],
    unreachable = "1s",
)
workflow(name = region + "_" + replication, params = [hold], region = region, replication = replication, flow = train)
