-- The index that holds every message, however old.

DO $$ BEGIN
    DROP INDEX outbox_by_due;
    ALTER TABLE outbox ALTER COLUMN channel TYPE TEXT;
    CREATE INDEX outbox_by_due ON outbox (tenant_id, channel, state, next_attempt_at);
END $$;
