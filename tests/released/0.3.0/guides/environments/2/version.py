# file: version.py
import sys

print(sys.prefix)
