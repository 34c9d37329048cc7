count = meson.command("echo count=$(ls /data | wc -l) > $MESON_OUTPUT", outputs=["count"])
report(count)
