DO $$ BEGIN
    DROP INDEX order_checks_requested;
    ALTER TABLE order_checks DROP COLUMN failing_since;
    ALTER TABLE order_checks DROP COLUMN requested_at;
END $$;
