set -eu
output=$1; kind=$2; query=$3; shift 3
for name in $(env | sed -n 's/^MESON_PARAM_\([A-Z0-9_]*\)=.*/\1/p'); do
  eval "value=\${MESON_PARAM_$name-}"
  set -- --hivevar "$(printf %s "$name" | tr '[:upper:]' '[:lower:]')=$value" "$@"
done
metastore=in-memory
for folder in "${SPARK_CONF_DIR:-}" "${HIVE_CONF_DIR:-}" "${SPARK_HOME:-}/conf"; do
  if [ -n "$folder" ] && [ -e "$folder/hive-site.xml" ]; then metastore=hive; fi
done
folder=$(mktemp -d ./hive.XXXXXX)
export SPARK_SUBMIT_OPTS=""-Djava.io.tmpdir=$PWD/$folder" ${SPARK_SUBMIT_OPTS-}"
spark-sql --conf "spark.sql.catalogImplementation=$metastore" \
  --conf spark.ui.enabled=false --conf spark.ui.showConsoleProgress=false \
  --conf "spark.sql.warehouse.dir=$PWD/$folder/warehouse" \
  --hiveconf hive.cli.print.header=true -S "$@" "$kind" "$query" > "$folder/rows"
if [ -n "$output" ]; then
  awk 'rows || !/^(Response code)?$/ { rows = 1; print }' "$folder/rows" > "$folder/$output.tsv"
  printf '%s={"$file": "%s"}\n' "$output" "$folder/$output.tsv" >> "$MESON_OUTPUT"
else
  cat "$folder/rows"
fi
