data = download()
folder = make_scratch()
try:
    stage(data, folder)
    return train(folder)
finally:
    remove(folder)
