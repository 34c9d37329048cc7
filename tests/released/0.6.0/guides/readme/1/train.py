# file: train.py
import sys

print("training with", *sys.argv[1:])
open("model.txt", "w").write("weights")
