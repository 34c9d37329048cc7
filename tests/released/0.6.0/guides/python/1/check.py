# file: check.py
from pipeline import fit, train

assert fit([2.0, 4.0], window=2) == 3
assert len(train.local()["fit"].rows()) == 2
