import os


def exists(file: str) -> bool:
    return os.path.isfile(file)


def square(batch: list[int]) -> list[int]:
    return [number**2 for number in batch]
