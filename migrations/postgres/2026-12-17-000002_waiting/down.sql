-- The operations stay open: that their messages are still to be delivered is true in any version.

DO $$ BEGIN
    DROP INDEX orders_refused;
    DROP INDEX operations_unresolved;
    ALTER TABLE outbox DROP COLUMN elsewhere;
    ALTER TABLE orders DROP COLUMN given_up_at;
END $$;
