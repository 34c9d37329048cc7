set -eu
output=$1; kind=$2; query=$3; shift 3
for name in $(env | sed -n 's/^MESON_PARAM_\([A-Z0-9_]*\)=.*/\1/p'); do
  eval "value=\${MESON_PARAM_$name-}"
  set -- --hivevar "$(printf %s "$name" | tr '[:upper:]' '[:lower:]')=$value" "$@"
done
folder=$(mktemp -d ./hive.XXXXXX)
spark-sql --hiveconf hive.cli.print.header=true -S "$@" "$kind" "$query" > "$folder/rows"
if [ -n "$output" ]; then
  awk 'rows || !/^(Response code)?$/ { rows = 1; print }' "$folder/rows" > "$folder/$output.tsv"
  if awk -F '\t' 'NR == 1 { count = NF } NF && NF != count { uneven = 1 } END { exit !uneven }' "$folder/$output.tsv"; then
    echo "$MESON_STEP: the lines of $output have different numbers of columns; replace tabs and line breaks in the query, or write a table" |
      tee "$MESON_SANDBOX/warning" | sed 's/^/meson: warning: /' >&2
  fi
  printf '%s={"$file": "%s"}\n' "$output" "$folder/$output.tsv" >> "$MESON_OUTPUT"
else
  cat "$folder/rows"
fi
