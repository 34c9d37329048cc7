# The process of each step. It reports to the referee, and then runs the functions that the referee names.
exec 3<>/dev/tcp/127.0.0.1/PORT

succeed() {
    local lists=('[]' '[0]' '[0,1]') variable
    echo "$1"
    printf 'v=%s\nlist=%s\n' "$1" "${lists[$1 % 3]}" >"$MESON_OUTPUT"
    for variable in "${!MESON_ARTIFACT_@}"; do echo "$1" >"${!variable}"; done
    exit 0
}

save() {
    echo "$1" >"$MESON_CHECKPOINT/epoch"
    : >"$MESON_SAVE"
    # Sleeps without a new process, and ends with the referee.
    while [[ -e $MESON_SAVE ]]; do read -r -t 0.02 <&3 || (($? > 128)) || exit; done
    [[ ! -e $MESON_SAVE.error ]]
}

log() { echo "$1 v $2" >>"$MESON_METRICS"; }

look() { [[ -e $MESON_NOTICE ]]; }

saved=0
[[ -e $MESON_CHECKPOINT/epoch ]] && read -r saved <"$MESON_CHECKPOINT/epoch"
line="$MESON_TASK|$MESON_PARAM_AT|$saved|$MESON_NOTICE"
for word; do
    [[ $word == /* ]] && read -r word <"$word"
    line+="|$word"
done
echo "$line" >&3
while read -r -a order <&3; do
    "${order[@]}"
    echo $? >&3
done
exit 1
