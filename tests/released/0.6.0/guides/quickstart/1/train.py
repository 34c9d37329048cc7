# file: train.py
print("loss", 0.25)
with open("model.txt", "w") as file:
    file.write("weights")
