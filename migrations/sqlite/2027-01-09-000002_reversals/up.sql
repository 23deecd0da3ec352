-- The reversals of an order's payments, such as chargebacks. They are rare and are always read with
-- their order, so they are a column: a JSON array, oldest first, or NULL if there are none.

ALTER TABLE orders ADD COLUMN reversals TEXT;
