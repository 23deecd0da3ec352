ALTER TABLE api_keys ALTER COLUMN last_used_on TYPE DATE;
