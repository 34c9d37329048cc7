# file: train.py
print("loading data")
print(open("sales.csv").read())
