-- What the desk filters by. `orders::backfill` fills in both columns, and replaces the search terms
-- for whole names with one for each word.
--
-- placed_at: the shop's order date, or NULL if it's in the same quarter of an hour as created_at.
-- to_ship_since: when the order was paid, for as long as it has goods that may ship.

DO $$ BEGIN
    ALTER TABLE orders ADD COLUMN placed_at TIMESTAMP;
    ALTER TABLE orders ADD COLUMN to_ship_since TIMESTAMP;
    CREATE INDEX orders_backdated ON orders (tenant_id, placed_at, created_at)
        WHERE placed_at IS NOT NULL;
    CREATE INDEX orders_to_ship ON orders (tenant_id, to_ship_since, created_at, order_id)
        WHERE to_ship_since IS NOT NULL;
END $$;
