ratings = external("s3://lake/ratings/")
train   = python(script = "train.py", args = [ratings.data], cache = True)

workflow(name = "from_lake", flow = train)
