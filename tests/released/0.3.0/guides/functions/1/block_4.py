def train(sales):
    return LinearRegression().fit(sales[["day"]], sales["amount"])
