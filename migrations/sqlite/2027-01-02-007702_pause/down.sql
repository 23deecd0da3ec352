ALTER TABLE stock_syncs DROP COLUMN paused_at;
ALTER TABLE connections DROP COLUMN last_error_at;
ALTER TABLE connections DROP COLUMN last_error;
ALTER TABLE connections DROP COLUMN paused_at;
