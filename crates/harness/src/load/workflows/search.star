"""A search whose trials have known scores. `check/search.rs` computes the same scores."""

load("saving.star", "saving")

_TRIAL = """
trial=$MESON_ITERATION
until [ -e "$MESON_PARAM_TRACES.batch-$((trial / BATCH))" ]; do sleep 0.5; done
report start
while :; do
  epoch=$((epoch + 1))
  echo $epoch loss $(( (trial * 7919 + 500) % 1009 + (trial + 1) * epoch * 104729 % 211 )) >> "$MESON_METRICS"
  [ $epoch -lt 4 ] || break
  echo $epoch > epoch
  save "$MESON_SAVE"
  report saved
done
report done
echo own=$trial >> "$MESON_OUTPUT"
"""

traces = param(doc = "file that executions are written to")
train  = saving(_TRIAL, outputs = ["own"])
trials = search({"rate": uniform(0, 1)}, train, minimize = "loss", trials = TRIALS, max_parallel = 24)
best   = best_trial(trials)

workflow(name = "search", params = [traces], flow = trials >> best)
