import meson.sampling  # type: ignore[import-not-found]

import meson

meson.output(size=meson.sampling.integers(1, 5).size)  # type: ignore[attr-defined]
