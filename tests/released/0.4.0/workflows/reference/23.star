board = command(
    run = "echo 0 http://$(hostname):$MESON_PORTS >> $MESON_PROGRESS; exec tensorboard --host 0.0.0.0 --port $MESON_PORTS --logdir logs",
    resources = {"cpus": 1, "mem": "1g", "ports": 1},
    timeout = "8h",
)
workflow(name = "example", flow = noop(name = "only"))
