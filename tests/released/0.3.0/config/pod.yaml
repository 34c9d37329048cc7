spec:
  runtimeClassName: nvidia
