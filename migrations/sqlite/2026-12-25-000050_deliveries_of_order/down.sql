DROP INDEX deliveries_of_order;
CREATE INDEX deliveries_of_order ON deliveries (tenant_id, channel, external_order_id, modified_at);
