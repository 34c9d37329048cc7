import sys

import meson

meson.output(letters=len(sys.argv[1]))
