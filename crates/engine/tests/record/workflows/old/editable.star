"""Has a step whose requirements name an editable package."""

greet = command(run = "python3 -c 'import greeting; print(greeting.WORD)'", requirements = "requirements.txt")
workflow(name = "editable_language", flow = greet)
