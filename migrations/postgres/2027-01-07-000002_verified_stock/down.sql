DO $$ BEGIN
    DROP INDEX shop_orders_holding_stock;
    ALTER TABLE shop_orders DROP COLUMN holds_stock;
    ALTER TABLE stock_syncs DROP COLUMN unverified;
END $$;
