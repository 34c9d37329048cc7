# Writes, renames and deletes a file. It does not read rate.txt.
set -e
cat rows.csv > clean.csv
mv draft.txt final.txt
rm stale.txt
