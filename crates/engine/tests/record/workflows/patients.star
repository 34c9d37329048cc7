"""Belongs to a confined owner. Only its bundle, its artifact and its logs have the text of `ward.txt`."""

failures = param(default = 1)
admit = command(run = "cp ward.txt $MESON_ARTIFACT_WARD", files = ["ward.txt"], produces = artifact("ward"), cache = True)
read = command(
    run = "cmp ward.txt $MESON_INPUT_WARD && cat ward.txt && test $MESON_ATTEMPT -gt ${{ params.failures }}",
    inputs = {"ward": admit.ward},
    retries = 0,
)
workflow(name = "patients", owner = "clinic", region = "us", params = [failures], flow = admit >> read)
