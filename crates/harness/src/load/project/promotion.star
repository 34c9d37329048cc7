"""A regional run that promotes a file. Only the alias names this file outside of the run."""

fit = command(
    run = """(echo champion; sh fit.sh rows) | tee model; echo 'model={"$file": "model"}' >> $MESON_OUTPUT""",
    files = ["fit.sh", "rows"],
    env = {"KEY": secret("chaos_key")},
    outputs = ["model"],
)
crown = promote(fit.model, "chaos_champion@<label>")
workflow(name = "chaos_promotion", region = "<region>", flow = crown)
