# `cargo xtask setup` puts a static busybox next to this file, so no registry is needed.
FROM scratch
COPY busybox /bin/busybox
COPY publish.sh /bin/publish.sh
RUN ["/bin/busybox", "--install", "-s", "/bin"]
ENTRYPOINT ["/bin/sh", "/bin/publish.sh"]
