from meson.callbacks.lightning import MesonCallback

Trainer(max_epochs=6, callbacks=[MesonCallback()]).fit(model, data)
