"""Has a loop that carries a value, and moves an alias."""

halve = command(run = "echo loss=$((${{ loss }} / 2)) >> $MESON_OUTPUT", outputs = ["loss"])
descend = repeat(do = halve, until = "halve.loss <= 1", carry = {"loss": (4, halve.loss)})
fit = command(run = "echo promoted > $MESON_ARTIFACT_FITTED", produces = artifact("fitted", id = "v1"))
crown = promote(fit.fitted, "ranker@champion")
workflow(name = "promotion", flow = descend >> fit >> crown)
