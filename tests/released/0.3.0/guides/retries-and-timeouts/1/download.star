# file: download.star
download = command(run = "echo attempt $MESON_ATTEMPT; test $MESON_ATTEMPT -gt 1", retries = 3, timeout = "10m")

workflow(name = "download", flow = download)
