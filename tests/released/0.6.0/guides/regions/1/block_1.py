@step(region=["eu", "us"], unreachable="2m")
def forecast(): ...

@workflow(region="eu", replication="global", residency=["eu", "us"])
def sales():
    forecast()
