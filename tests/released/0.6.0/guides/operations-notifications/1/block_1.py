event = Webhook(secret).verify(body, headers)
