DO $$ BEGIN
    ALTER TABLE shop_orders DROP COLUMN erased_at;
    ALTER TABLE audit_log DROP COLUMN external_order_id;
    ALTER TABLE audit_log DROP COLUMN channel;
END $$;
