# file: train.py
import argparse, pathlib
import meson

parser = argparse.ArgumentParser()
parser.add_argument("--lr", type=float)
meson.log(step=1, loss=abs(parser.parse_args().lr - 0.1))
pathlib.Path("model.txt").write_text("weights")
