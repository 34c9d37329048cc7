from pathlib import Path

Path("rows.csv").write_text("1,2\n")
