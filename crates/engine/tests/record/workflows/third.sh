echo "attempt $MESON_ATTEMPT"
test "$MESON_ATTEMPT" = 3
