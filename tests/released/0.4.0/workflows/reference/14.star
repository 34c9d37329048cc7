load("monthly.star", "wf")

first  = run_workflow("monthly.star", params = {"month": "2026-10"})
second = run_workflow(wf, params = {"month": "2026-11"})

workflow(name = "quarter", flow = first >> second)
