# Usage: train.sh SCALE HOLD RUN. Trains for three epochs. If SCALE equals HOLD, the first attempt stops after two.
set -e
state="$MESON_CHECKPOINT/epochs"
touch "$state"
saved=$(($(wc -l < "$state")))
echo "found $saved epochs"
for epoch in $(seq $((saved + 1)) 3); do
  echo "$epoch loss $(($1 * 6 / epoch))" >> "$MESON_METRICS"
  echo "$MESON_ATTEMPT" >> "$state"
  touch "$MESON_SAVE"
  while test -e "$MESON_SAVE"; do sleep 0.05; done
  test ! -e "$MESON_SAVE.error"
  test "$1-$epoch-$MESON_ATTEMPT" != "$2-2-1" || { touch "holding-$3"; sleep 3600; }
done
# The attempt that has trained each epoch.
echo "epochs=[$(paste -s -d , "$state")]" >> "$MESON_OUTPUT"
