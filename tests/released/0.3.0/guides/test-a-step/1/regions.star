# file: regions.star
split = command(run = "echo 'rows=100' >> $MESON_OUTPUT", outputs = ["rows"])
fit = command(run = "echo fitting ${{ region }}; echo 'used=${{ split.rows }}' >> $MESON_OUTPUT", outputs = ["used"])

workflow(name = "regions", flow = for_each({"region": ["eu", "us"]}, fit))
