# file: train.py
print(open("sales.csv").read().strip().split(",")[1])
