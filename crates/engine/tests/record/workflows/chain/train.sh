# With the recorded rate, the first attempt fails after it has written its file.
set -e
cat clean.csv rate.txt > weights.txt
test "$(cat rate.txt)-$MESON_ATTEMPT" != high-1
