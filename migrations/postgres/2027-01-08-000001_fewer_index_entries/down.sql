DO $$ BEGIN
    DROP INDEX orders_with_rare_status;
    CREATE INDEX orders_not_confirmed ON orders (tenant_id, created_at, order_id)
        WHERE status <> 'confirmed';
END $$;
