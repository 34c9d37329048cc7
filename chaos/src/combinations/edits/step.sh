# The process of each step in a game with an edit. Its value is a checksum of all that it reads.
home=${0%/*}
place=${MESON_TASK#*.}
place=${place%.*}@$MESON_PARAM_AT
step=${place%%[.@]*}

read_all() {
    echo "$place $SETTING"
    for word; do
        if [[ $word == /* ]]; then cat "$word"; else echo "$word"; fi
    done
    [[ -z $DATA ]] || cat "$DATA"
    [[ -z $READS ]] || cat "$home/table/$READS@"
}

# A checkpoint keeps the value, so one with outdated inputs shows.
if [[ -e $MESON_CHECKPOINT/value ]]; then
    read -r value <"$MESON_CHECKPOINT/value"
else
    read -r value _ < <(read_all "$@" | cksum)
    value=$((value % 1000003))
    echo "$place" >>"$home/computed"
fi
if rm "$home/fail-$step" 2>/dev/null; then
    echo "$value" >"$MESON_CHECKPOINT/value"
    : >"$MESON_SAVE"
    while [[ -e $MESON_SAVE ]]; do sleep 0.02; done
    exit 78
fi
lists=('[]' '[0]' '[0,1]')
echo "$value" >"$home/table/$place"
printf 'v=%s\nlist=%s\n' "$value" "${lists[value % 3]}" >"$MESON_OUTPUT"
