users  = external("/warehouse/shop.db/users")
events = external("s3a://lake/events/", download = False)
train  = spark(app = "train.py", args = [users.data, events.data], cache = True)
workflow(name = "example", flow = train)
