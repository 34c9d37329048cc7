train = docker(image = "registry.example.com/training:3", args = ["python3", "/app/train.py"])
workflow(name = "example", flow = train)
