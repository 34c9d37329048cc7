rent    = command(run = "echo id=7 > $MESON_OUTPUT", outputs = ["id"])
train   = python(script = "train.py")
release = command(run = "echo release ${{ rent.id }}", cleanup = True)

workflow(name = "rented", flow = rent >> train >> release)
