halve = command(run = "echo loss=$((${{ loss }} / 2)) > $MESON_OUTPUT", outputs = ["loss"])

workflow(name = "descend", flow = repeat(do = halve, until = "halve.loss <= 1", carry = {"loss": (8, halve.loss)}))
