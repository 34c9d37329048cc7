october = run_workflow("monthly.star", params = {"month": "2026-10"})

workflow(name = "quarter", flow = october)
