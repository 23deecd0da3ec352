ALTER TABLE stock_syncs DROP COLUMN price_limit;
ALTER TABLE stock_syncs DROP COLUMN prices_enabled;
