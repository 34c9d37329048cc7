"""Has the steps of Docker and Scala."""

say = docker(image = "registry.example/train", args = ["echo", "in a container"])
in_scala = scala(script = "hello.scala", args = ["four"], resources = {"mem": "1g"})
workflow(name = "others", flow = say >> in_scala)
