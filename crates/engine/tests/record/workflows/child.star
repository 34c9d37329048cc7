word = param(default = "inner")
say = command(run = "echo ${{ params.word }}", name = "say")
workflow(name = "child", params = [word], flow = say)
