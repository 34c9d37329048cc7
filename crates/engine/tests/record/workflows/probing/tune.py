from pathlib import Path

optional = Path("overrides.txt")
Path("model.txt").write_text(optional.read_text() if optional.exists() else "defaults\n")
