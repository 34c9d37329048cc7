echo "to standard output: größer"
echo "to standard error" >&2
echo 'regions=["eu", "us", "asia"]' >> "$MESON_OUTPUT"
echo "weights" > "$MESON_ARTIFACT_MODEL"
mkdir "$MESON_ARTIFACT_TABLES"
echo "1,2" > "$MESON_ARTIFACT_TABLES/part.csv"
