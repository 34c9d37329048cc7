# Fails after its first checkpoint. Succeeds if it starts from this checkpoint.
set -e
if test -e out/state; then
  cat out/state rows.csv > model.txt
  exit
fi
echo saved > out/state
# The store marks a checkpoint of 64 KiB or more for early deletion.
yes weights | head -n 10000 > out/weights
touch "$MESON_SAVE"
while test -e "$MESON_SAVE"; do sleep 0.05; done
exit 3
