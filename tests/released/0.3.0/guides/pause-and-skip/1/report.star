# file: report.star
prepare = command(run = "sleep 3; echo rows=17 >> $MESON_OUTPUT", outputs = ["rows"])
send = command(run = "echo ${{ prepare.rows }} rows")
notify = command(run = "false", retries = 0)

workflow(name = "report", flow = prepare >> send >> notify)
