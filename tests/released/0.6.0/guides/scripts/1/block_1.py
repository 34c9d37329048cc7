if os.path.exists("out/state.pt"):
    load("out/state.pt")
...
save("out/state.pt")
meson.checkpoint()
