-- For shops that ask what has changed. A new order has no entry here, so the index does not slow it down.

CREATE INDEX orders_changed ON orders (tenant_id, updated_at) WHERE version > 1;
