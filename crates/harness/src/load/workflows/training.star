"""A training whose weights are a chain of hashes, in several files. `check/training.rs` computes the same chain."""

load("saving.star", "saving")

_TRAIN = """
weights() { cat epoch layers/* 2> /dev/null | sha256sum | cut -c -64; }
# The first task that reaches an epoch decides for the whole gang whether it is the last one.
is_last() {
  [ -e "$MESON_PARAM_TRACES.enough" ] && answer=yes || answer=no
  ln -s $answer "$MESON_PARAM_TRACES.last/$MESON_RUN.$epoch" 2> /dev/null
  [ "$(readlink "$MESON_PARAM_TRACES.last/$MESON_RUN.$epoch")" = yes ]
}
mkdir -p layers "$MESON_PARAM_TRACES.last"
report process "$$ $MESON_SAVE"
hash=$(weights)
report start $hash
until is_last; do
  rm -f layers/large-$epoch
  epoch=$((epoch + 1))
  echo $epoch > epoch
  echo $rank $hash > layers/first
  yes $hash | head -n 4000 > layers/large-$epoch
  echo $hash $epoch > layers/small
  hash=$(weights)
  echo $epoch loss 1 >> "$MESON_METRICS"
  if [ $((epoch % 3)) = 0 ]; then save "$MESON_SAVE.background"; else save "$MESON_SAVE"; report saved; fi
  sleep 0.2
done
report done $hash
printf 'weights="%s"' $hash >> "$MESON_OUTPUT"
"""

traces = param(doc = "file that executions are written to")
team   = {"gang": gang(tasks = TASKS)} if TASKS > 1 else {}
train  = saving(_TRAIN, outputs = ["weights"], retries = 100, **team)

workflow(name = "NAME", params = [traces], flow = train)
