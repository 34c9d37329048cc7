@workflow(triggers=[on_artifact("model", owner="ml")])
def serve(model=None):
    publish(model)
