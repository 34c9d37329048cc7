#!/bin/sh
# Imitates a training of nine epochs with a checkpoint after each. High rates diverge.
epoch=$(cat "$MESON_CHECKPOINT/epoch" 2>/dev/null || echo 0)
while [ "$epoch" -lt 9 ]; do
    awk -v epoch="$epoch" -v rate="$MESON_ITEM_RATE" -v width="$MESON_ITEM_WIDTH" -v optimizer="$MESON_ITEM_OPTIMIZER" -v size="$SIZE" 'BEGIN {
        srand(epoch * 1000 + width + rate * 9999)
        speed = (optimizer == "adam" ? 0.05 : 0.03) / (1 + log(rate / 0.03) ^ 2 / 3)
        for (step = 20 * epoch + 1; step <= 20 * epoch + 20; step++) {
            loss = (0.5 / sqrt(width * size) + 2.2 * exp(-speed * step)) * (0.95 + rand() / 10)
            if (rate > 0.5) loss = 2.3 * exp(step * step * rate / 40)
            print step, "loss", (loss > 100 ? "nan" : loss)
            print step, "accuracy", exp(-loss)
        }
    }' >> "$MESON_METRICS"
    epoch=$((epoch + 1))
    echo "epoch $epoch" && echo "$epoch" > "$MESON_CHECKPOINT/epoch"
    touch "$MESON_SAVE"
    while [ -e "$MESON_SAVE" ]; do sleep 0.02; done
done
echo "rate $MESON_ITEM_RATE, width $MESON_ITEM_WIDTH, $SIZE thousand images" > network.txt
echo 'network={"$file": "network.txt"}' >> "$MESON_OUTPUT"
