ALTER TABLE shops DROP COLUMN reading_changed_at;
