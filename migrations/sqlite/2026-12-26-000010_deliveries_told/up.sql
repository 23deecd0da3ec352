-- What people were told about an order. A usual delivery has no reason, and so no entry here: neither has a backlog of them.
-- It holds the reason, because SQLite would walk through the whole body to read it.

CREATE INDEX deliveries_told ON deliveries (tenant_id, channel, external_order_id, state, updated_at, delivery_id, reason) WHERE reason <> '';
