DROP INDEX outbox_by_order;
CREATE INDEX outbox_by_order ON outbox (tenant_id, order_id, position);
