# file: train.star
train = command(
    run = "test $MESON_ITEM_LR -lt ${{ params.limit }} || { echo learning rate $MESON_ITEM_LR is too large >&2; exit 1; }",
    retries = 0,
)

workflow(
    name = "train",
    params = [param("limit", default = 3)],
    flow = for_each(over = {"lr": [1, 2, 3, 4]}, do = train),
)
