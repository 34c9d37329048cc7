"""Scores customers from orders and from clicks. The lanes use each other's results."""

def part(title, *uses, run = "true"):
    return command(run = run + "; echo rows=7 >> $MESON_OUTPUT", title = title, outputs = ["rows"], resources = {"cpus": 0.1, "mem": "32m"},
                   inputs = {"rows_%d" % n: used.rows for n, used in enumerate(uses)})

orders   = part("Read orders")
clicks   = part("Read clicks")
baskets  = part("Build baskets", orders)
sessions = part("Build sessions", clicks, orders)
fit      = part("Fit a region", baskets)
regions  = for_each(over = {"region": ["emea", "apac"]}, do = fit)
rank     = part("Rank products", sessions, baskets)
review   = approval("Use the scores of ${{ size(fit.rows) }} regions?", title = "Review")
report   = part("Report", rank, clicks)

workflow(name = "scores", flow = [regions >> review, report])
