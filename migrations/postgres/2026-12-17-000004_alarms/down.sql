DO $$ BEGIN
    DROP INDEX orders_by_channel;
    ALTER TABLE connections DROP COLUMN pause_outcome;
    ALTER TABLE connections DROP COLUMN resting_since;
END $$;
