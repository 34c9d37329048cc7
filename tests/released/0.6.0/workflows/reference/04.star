pack = docker(image = "registry.example.com/packer:2", args = ["--quiet"], mounts = ["/data:/data:ro"])
workflow(name = "example", flow = noop(name = "only"))
