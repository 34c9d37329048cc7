"""Is submitted as a file with the ending of Python."""

first = command(run = "echo 'word=\"starlark\"' >> $MESON_OUTPUT", outputs = ["word"])
last = command(run = "echo ${{ first.word }}")
workflow(name = "old_ending", flow = first >> last)
