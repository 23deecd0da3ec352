CREATE INDEX orders_to_reindex ON orders (tenant_id, payment_status) WHERE payment_status IS NULL;
