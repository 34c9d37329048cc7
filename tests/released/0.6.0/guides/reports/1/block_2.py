page = Path(os.environ["MESON_REPORT"])
plot.savefig(page.parent / "loss.png")
page.write_text(f"rmse after epoch {epoch}: {rmse}\n\n![loss](loss.png)\n")
