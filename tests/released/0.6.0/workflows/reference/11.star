board = command(
    run = "echo 0 http://$(hostname):$MESON_PORTS >> $MESON_PROGRESS; exec tensorboard --host 0.0.0.0 --port $MESON_PORTS --logdir logs",
    resources = {"ports": 1},
)
workflow(name = "example", flow = noop(name = "only"))
