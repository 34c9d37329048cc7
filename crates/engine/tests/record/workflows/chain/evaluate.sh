set -e
test ! -e stale.txt
test ! -e draft.txt
yes corpus | head -n 160000 | cmp - corpus.txt
cat weights.txt final.txt > model.txt
