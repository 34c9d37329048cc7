rows = meson.run_workflow("prepare", {"month": month})
model = meson.start(meson.run_workflow, "train@3", {"rows": rows})
