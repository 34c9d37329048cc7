# file: gpu.star
train = command(run = "nvidia-smi", resources = {"gpus": 1, "cpus": 4, "mem": "16g"})

workflow(name = "gpu", flow = train)
