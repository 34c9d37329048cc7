from meson.callbacks.transformers import train

arguments = TrainingArguments("out", save_strategy="epoch", logging_strategy="epoch", save_total_limit=1)
train(Trainer(model, arguments, train_dataset=data))
