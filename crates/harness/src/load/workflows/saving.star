"""A command that saves checkpoints, and reports what it sees in a file of the harness."""

load("traced.star", "traced")

_FUNCTIONS = """
cd "$MESON_CHECKPOINT"
rank=${MESON_GANG_RANK:-0}
epoch=0
[ ! -e epoch ] || read epoch < epoch
report() { echo "$1 $MESON_RUN ${MESON_ITERATION:--} $MESON_ATTEMPT $rank $epoch $2" >> "$MESON_PARAM_TRACES.training"; }
save() {
  : > "$1"
  while [ -e "$1" ]; do sleep 0.05; done
  [ ! -e "$MESON_SAVE.error" ] || { report refused "$(head -n 1 "$MESON_SAVE.error")"; exit 1; }
}
"""

def saving(body, **common):
    """`body` is shell text. It runs in the folder of the checkpoint, with `$epoch` from the file `epoch`."""
    return traced(_FUNCTIONS + body, **common)
