"""Steps that make progress between a backup and the loss of all coordinators. Files of the harness set their pace."""

gates = param(doc = "the beginning of the paths of these files")

_TRAIN = """
epoch=$(cat "$MESON_CHECKPOINT/epoch" 2> /dev/null || echo 0)
while [ $epoch -lt 4 ]; do
  epoch=$((epoch + 1))
  until [ -e "$MESON_PARAM_GATES.go$epoch" ]; do sleep 0.1; done
  echo $epoch > "$MESON_CHECKPOINT/epoch"
  head -c 100000 /dev/urandom > "$MESON_CHECKPOINT/weights"
  : > "$MESON_SAVE"
  while [ -e "$MESON_SAVE" ]; do sleep 0.1; done
  [ ! -e "$MESON_SAVE.error" ] || exit 1
  : > "$MESON_PARAM_GATES.$MESON_STEP$epoch"
done
"""

def task(run, **more):
    return command(run = run, resources = {"cpus": 0.1, "mem": "32m"}, retries = 0, **more)

alone = task(_TRAIN)
team  = task(_TRAIN, gang = gang(tasks = 2))
ready = wait_for(signal = "print")
late  = task('cat "$MESON_PARAM_GATES.line"')

workflow(name = "restored", params = [gates], flow = alone | team | (ready >> late))
