review  = approval(message = "Publish the model?", choices = ["publish", "hold"], timeout = "24h")
publish = command(run = "echo published, because: ${{ review.note }}")

workflow(name = "reviewed", flow = review >> when(cond = "review.choice == 'publish'", then = publish))
