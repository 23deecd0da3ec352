DO $$ BEGIN
    DROP INDEX reservations_by_expiry;
    DROP INDEX reservations_by_release;
    DROP INDEX reservations_by_time;
    DROP INDEX operations_failed;
    DROP INDEX operations_by_command;
    DROP INDEX orders_with_debt;
    DROP INDEX orders_to_ship;
    DROP INDEX orders_by_state;

    CREATE INDEX orders_with_debt ON orders (tenant_id, payment_status, currency, debt) WHERE debt <> 0;
    CREATE INDEX orders_to_ship ON orders (tenant_id, to_ship_since) WHERE to_ship_since IS NOT NULL;
    CREATE INDEX orders_with_rare_status ON orders (tenant_id, created_at, order_id)
        WHERE status <> 'accepted' AND status <> 'confirmed';
END $$;
