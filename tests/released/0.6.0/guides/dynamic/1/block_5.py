data = download()
folder = make_scratch()
try:
    stage(data, folder)
    return train(folder)
except Exception as error:
    alert(f"the training has failed: {error}")
    raise
finally:
    remove(folder)
