rate = param(default = 1)
depth = param(default = 2)
data = param(default = "flowers")

# The loss falls until the model overfits. That happens earlier with a higher rate, and a rate of 25 diverges.
fit = command(
    run = """
awk -v rate=$MESON_PARAM_RATE -v depth=$MESON_PARAM_DEPTH 'BEGIN {
  for (step = 0; step <= 30; step++) {
    loss = 1 / depth + 2 * exp(-rate * step / 60) + rate * step / 900 + (rate - 12) ^ 2 / 1000
    print step, "val/loss", (rate == 25 && step == 30 ? "nan" : loss)
    print step, "accuracy", 1 - loss / 3
  }
}' >> $MESON_METRICS
echo $MESON_RUN > weights.txt
echo 'model={"$file": "weights.txt"}' >> $MESON_OUTPUT
""",
    outputs = ["model"],
    resources = {"cpus": 0.25},
)

workflow(name = "flowers", params = [rate, depth, data], flow = fit)
