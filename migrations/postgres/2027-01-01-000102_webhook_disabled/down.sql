ALTER TABLE shops DROP COLUMN webhook_disabled;
