# file: report.star
report = command(
    run = "echo the password has ${#DB_PASSWORD} characters: $DB_PASSWORD",
    env = {"DB_PASSWORD": secret("db-password")},
)

workflow(name = "report", flow = report)
