# file: sales.star
folder = param()
sales  = external(folder)
total  = command(run = "cat ${{ sales.data }}/* | wc -l", cache = True)

workflow(name = "sales", params = [folder], flow = sales >> total)
