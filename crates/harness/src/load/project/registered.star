"""A registered workflow with a script, a secret and a file parameter."""

rows = param(type = "any")
fit = command(
    run = 'sh fit.sh "$MESON_INPUT_ROWS" | tee "$MESON_ARTIFACT_CHAOS_MODEL"',
    files = ["fit.sh"],
    inputs = {"rows": rows},
    env = {"KEY": secret("chaos_key")},
    produces = artifact("chaos_model", id = "${{ run.id }}"),
)
workflow(name = "chaos_registered_<label>", params = [rows], region = "<region>", flow = fit)
