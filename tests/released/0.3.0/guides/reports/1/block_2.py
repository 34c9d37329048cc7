report = Path(os.environ["MESON_REPORT"])
plot.savefig(report.parent / "loss.png")
report.write_text(f"rmse after epoch {epoch}: {rmse}\n\n![loss](loss.png)\n")
