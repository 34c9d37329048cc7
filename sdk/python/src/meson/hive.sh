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
    echo "cannot store $output: its lines have different numbers of columns; replace tabs and line breaks in the query, select rows in only one statement, or write a table" >&2
    exit 78
  fi
  printf '%s={"$file": "%s"}\n' "$output" "$folder/$output.tsv" >> "$MESON_OUTPUT"
else
  cat "$folder/rows"
fi
