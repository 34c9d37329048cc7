# file: packages.star
train = python(script = "train.py", requirements = "requirements.txt")

workflow(name = "packages", flow = train)
