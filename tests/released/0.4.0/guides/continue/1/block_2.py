folder = meson.Run("last").checkpoint("train", to="saved")
