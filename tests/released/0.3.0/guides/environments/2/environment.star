# file: environment.star
environment = param(doc = "path of the virtual environment")

train = python(script = "version.py", env = {"PATH": "${{ params.environment }}/bin:/usr/bin:/bin"})

workflow(name = "environment", params = [environment], flow = train)
