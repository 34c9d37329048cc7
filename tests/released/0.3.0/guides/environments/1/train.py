# file: train.py
import humanize

print(humanize.intcomma(1234567))
