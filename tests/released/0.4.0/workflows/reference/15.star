ratings = external("s3://lake/ratings/", env = {"AWS_REGION": "eu-central-1"})
train   = python(script = "train.py", args = [ratings.data], env = {"AWS_REGION": "eu-central-1"}, cache = True)

workflow(name = "from_lake", flow = ratings >> train)
