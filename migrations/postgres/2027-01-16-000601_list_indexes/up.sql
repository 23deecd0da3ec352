-- Indexes for the filters of lists whose matches can be rare.
--
-- NULLS FIRST is an order that no index by time has. A query that asks for it gets the index that it
-- was written for, even if the statistics make its filter look common.

DO $$ BEGIN
    DROP INDEX orders_with_rare_status;
    CREATE INDEX orders_by_state
        ON orders (tenant_id, currency, status, payment_status, fulfilment, created_at NULLS FIRST, order_id)
        WHERE currency IS NOT NULL;

    -- With created_at, a later page of changed orders skips the earlier pages without reading their rows.
    DROP INDEX orders_changed;
    CREATE INDEX orders_changed ON orders (tenant_id, updated_at, created_at) WHERE version > 1;

    DROP INDEX orders_with_debt;
    CREATE INDEX orders_with_debt ON orders (tenant_id, payment_status, currency, debt, created_at, order_id)
        WHERE debt <> 0;

    CREATE INDEX operations_by_command ON operations (tenant_id, command, created_at NULLS FIRST, operation_id)
        WHERE command <> 'orders.create';
    CREATE INDEX operations_failed ON operations (tenant_id, created_at NULLS FIRST, operation_id)
        WHERE status = 'failed';

    CREATE INDEX reservations_by_time ON reservations (tenant_id, created_at) WHERE created_at IS NOT NULL;
    CREATE INDEX reservations_by_release ON reservations (tenant_id, released_at) WHERE released_at IS NOT NULL;
    CREATE INDEX reservations_by_expiry ON reservations (tenant_id, expires_at) WHERE expires_at IS NOT NULL;
END $$;
