# A step that books an amount once in each run. With `careful = 0`, it books it in each attempt.
book = command(run = """
    [ ${{ params.careful }} = 1 ] && grep -qs "$MESON_RUN" ${{ params.ledger }} || echo "$MESON_RUN $AMOUNT" >> ${{ params.ledger }}
""", env = {"AMOUNT": secret("amount")})

workflow(name = "ledger", params = [param("ledger"), param("careful", default = 1)], flow = book)
