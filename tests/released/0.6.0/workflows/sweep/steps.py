import math
import random


def fit(degree, ridge):
    """Fits a polynomial to noisy points of a sine curve, and computes the error on test points."""
    noise = random.Random(7)
    points = [(x / 20, math.sin(x / 20 * 3) + noise.gauss(0, 0.1)) for x in range(-20, 21)]
    train, test = points[0::2], points[1::2]

    # Solves the normal equations (X'X + ridge I) w = X'y.
    size = degree + 1
    rows = [[x ** power for power in range(size)] for x, _ in train]
    weights = solve([
        [sum(row[i] * row[j] for row in rows) + (ridge if i == j else 0) for j in range(size)]
        + [sum(row[i] * y for row, (_, y) in zip(rows, train))]
        for i in range(size)
    ])
    errors = [y - sum(weight * x ** power for power, weight in enumerate(weights)) for x, y in test]
    rmse = (sum(error * error for error in errors) / len(errors)) ** 0.5
    print(f"degree {degree}, ridge {ridge}: rmse {rmse:.4f}")
    return {"degree": degree, "ridge": ridge, "rmse": rmse}


def solve(system):
    """Solves linear equations by Gaussian elimination with pivoting. The last column is the right side."""
    for column in range(len(system)):
        pivot = max(range(column, len(system)), key=lambda i: abs(system[i][column]))
        system[column], system[pivot] = system[pivot], system[column]
        for i in range(len(system)):
            if i != column:
                factor = system[i][column] / system[column][column]
                system[i] = [a - factor * b for a, b in zip(system[i], system[column])]
    return [row[-1] / row[i] for i, row in enumerate(system)]


def best(points):
    """Finds the model with the smallest error. The result of a failed iteration is None."""
    return min((point for point in points if point is not None), key=lambda point: point["rmse"])
