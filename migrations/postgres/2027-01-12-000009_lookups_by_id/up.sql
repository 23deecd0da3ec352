-- Until the next ANALYZE, PostgreSQL believes that a new tenant has no rows. Every index that begins
-- with the tenant then looks as good as the primary key, so a lookup by id could read the whole tenant.
-- Each predicate below is always true. It only hides its index from queries that do not compare
-- that column.

DO $$ BEGIN

DROP INDEX audit_log_by_target;
CREATE INDEX audit_log_by_target ON audit_log (tenant_id, target_operation_id)
    WHERE target_operation_id IS NOT NULL;

DROP INDEX audit_log_by_time;
CREATE INDEX audit_log_by_time ON audit_log (tenant_id, created_at, operation_id)
    WHERE created_at IS NOT NULL;

DROP INDEX inbox_events_of_order;
CREATE INDEX inbox_events_of_order ON inbox_events (tenant_id, channel, external_order_id, received_at, event_id)
    WHERE channel IS NOT NULL;

DROP INDEX issues_of_order;
CREATE INDEX issues_of_order ON issues (tenant_id, channel, external_order_id)
    WHERE channel IS NOT NULL;

DROP INDEX order_checks_by_verdict;
CREATE INDEX order_checks_by_verdict ON order_checks (tenant_id, verdict, ordered_at, order_id)
    WHERE verdict IS NOT NULL;

DROP INDEX orders_by_channel;
CREATE INDEX orders_by_channel ON orders (tenant_id, channel, created_at)
    WHERE created_at IS NOT NULL;

DROP INDEX orders_by_time;
CREATE INDEX orders_by_time ON orders (tenant_id, created_at, order_id)
    WHERE created_at IS NOT NULL;

DROP INDEX outbox_by_order;
CREATE INDEX outbox_by_order ON outbox (tenant_id, order_id, position)
    WHERE order_id IS NOT NULL;

-- A unique constraint cannot have a predicate. These indexes refuse the same rows.

ALTER TABLE orders DROP CONSTRAINT orders_tenant_id_channel_external_order_id_key;
CREATE UNIQUE INDEX orders_tenant_id_channel_external_order_id_key ON orders (tenant_id, channel, external_order_id)
    WHERE channel IS NOT NULL;

ALTER TABLE outbox DROP CONSTRAINT outbox_tenant_id_operation_id_kind_key;
CREATE UNIQUE INDEX outbox_tenant_id_operation_id_kind_key ON outbox (tenant_id, operation_id, kind)
    WHERE operation_id IS NOT NULL;

ALTER TABLE payments DROP CONSTRAINT payments_tenant_id_order_id_reference_key;
CREATE UNIQUE INDEX payments_tenant_id_order_id_reference_key ON payments (tenant_id, order_id, reference)
    WHERE order_id IS NOT NULL;

ALTER TABLE refunds DROP CONSTRAINT refunds_tenant_id_order_id_external_refund_id_key;
CREATE UNIQUE INDEX refunds_tenant_id_order_id_external_refund_id_key ON refunds (tenant_id, order_id, external_refund_id)
    WHERE order_id IS NOT NULL;

ALTER TABLE shipments DROP CONSTRAINT shipments_tenant_id_order_id_external_shipment_id_key;
CREATE UNIQUE INDEX shipments_tenant_id_order_id_external_shipment_id_key ON shipments (tenant_id, order_id, external_shipment_id)
    WHERE order_id IS NOT NULL;

END $$;
