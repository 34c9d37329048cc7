echo rows=17 >> "$MESON_OUTPUT"
