DO $$ BEGIN
    ALTER TABLE orders DROP COLUMN reopened_version;
    ALTER TABLE orders DROP COLUMN cancelled_by;
    ALTER TABLE orders DROP COLUMN held;
END $$;
