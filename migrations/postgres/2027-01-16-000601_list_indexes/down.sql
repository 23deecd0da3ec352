DO $$ BEGIN
    DROP INDEX reservations_by_expiry;
    DROP INDEX reservations_by_release;
    DROP INDEX reservations_by_time;
    DROP INDEX operations_failed;
    DROP INDEX operations_by_command;
    DROP INDEX orders_with_debt;
    DROP INDEX orders_changed;
    DROP INDEX orders_by_state;

    CREATE INDEX orders_with_debt ON orders (tenant_id, payment_status, currency, debt) WHERE debt <> 0;
    CREATE INDEX orders_changed ON orders (tenant_id, updated_at) WHERE version > 1;
    CREATE INDEX orders_with_rare_status ON orders (tenant_id, created_at, order_id)
        WHERE status <> 'accepted' AND status <> 'confirmed';
END $$;
