"""Reads an alias when it moves."""

champion = alias("ranker@champion")
show = command(run = "cat $MESON_INPUT_RANKER", inputs = {"ranker": champion.artifact})
workflow(name = "serve", flow = champion >> show, triggers = [on_artifact("ranker@champion")])
