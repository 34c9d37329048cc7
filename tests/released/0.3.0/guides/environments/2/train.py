# file: train.py
from features import mean

print(mean([1, 2, 3]))
