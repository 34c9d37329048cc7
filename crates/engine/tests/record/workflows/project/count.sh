# Adds a line in each attempt. Succeeds with the fifth line.
echo attempt >> model.txt
test "$(wc -l < model.txt)" -ge 5
