-- An ERP can ask for an order's check, and that check can fail for this one order.

DO $$ BEGIN
    -- When the ERP last asked for the check. NULL once the sale has been read after that.
    ALTER TABLE order_checks ADD COLUMN requested_at TIMESTAMP;
    -- Since when each check of the order has failed, which lengthens the wait for the next one.
    ALTER TABLE order_checks ADD COLUMN failing_since TIMESTAMP;

    CREATE INDEX order_checks_requested ON order_checks (tenant_id, requested_at) WHERE requested_at IS NOT NULL;
END $$;
