# file: sales.star
count = command(run = "echo '# 42 sales' > $MESON_REPORT")

workflow(name = "sales", flow = count)
