mkdir -p out
cat rows.csv >> out/model.txt
