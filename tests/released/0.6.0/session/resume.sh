# Fails after its first checkpoint. Succeeds if it starts from this checkpoint.
test ! -e out/state || exec cp out/state model.txt
echo "$MODE" > out/state
touch "$MESON_SAVE"
while test -e "$MESON_SAVE"; do sleep 0.1; done
exit 3
