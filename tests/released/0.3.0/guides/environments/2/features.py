# file: features.py
def mean(values):
    return sum(values) / len(values)
