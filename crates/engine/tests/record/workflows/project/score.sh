# Usage: score.sh --NAME=LOSS. Logs the loss, and writes the flag to a file.
echo "1 loss ${1#*=}" >> "$MESON_METRICS"
echo "$1" > model.txt
