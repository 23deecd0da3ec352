DO $$ BEGIN
    ALTER TABLE connections DROP COLUMN stalled_at;
    ALTER TABLE shop_connections DROP COLUMN stalled_at;
END $$;
