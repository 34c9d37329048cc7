# `cargo xtask image` builds this image. Its programs need no libraries, so the executor runs in the images of all steps.
FROM scratch
COPY ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
COPY mesond mesonctl meson-executor /
COPY uv/bin/uv /meson-uv
COPY uv/uv-*.dist-info/licenses /licenses/uv/
USER 65534:65534
ENTRYPOINT ["/mesond"]
