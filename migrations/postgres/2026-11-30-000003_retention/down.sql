-- Drops the retention job's indexes. It still works, with full table scans.

DO $$ BEGIN
    DROP INDEX operations_by_remember_until;
    DROP INDEX operations_by_replay_until;
END $$;
