# file: report.py
import os
from meson import secret, step, workflow

@step(env={"DB_PASSWORD": secret("db-password")})
def connect():
    password = os.environ["DB_PASSWORD"]
    print(f"the password has {len(password)} characters: {password}")

@workflow
def report():
    connect()
