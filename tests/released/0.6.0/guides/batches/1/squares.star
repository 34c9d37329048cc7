# file: squares.star
export = command(
    run = """(echo n; seq 250) > numbers.csv; echo 'rows={"$file": "numbers.csv"}' >> $MESON_OUTPUT""",
    outputs = ["rows"],
)
square = command(
    run = """
        awk 'NR == 1 { print "square"; next } { print $1 * $1 }' ${{ batch }} > squares.csv
        echo 'rows={"$file": "squares.csv"}' >> $MESON_OUTPUT
    """,
    outputs = ["rows"],
)
squares = concat(square.rows)
count   = command(run = "test $(wc -l < ${{ squares.result }}) = 251")

workflow(name = "squares", flow = export >> for_each({"batch": batches(export.rows, 100)}, square) >> squares >> count)
