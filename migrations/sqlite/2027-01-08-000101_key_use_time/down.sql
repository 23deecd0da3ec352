UPDATE api_keys SET last_used_on = date(last_used_on);
