DO $$ BEGIN

DROP INDEX audit_log_by_target;
CREATE INDEX audit_log_by_target ON audit_log (tenant_id, target_operation_id);

DROP INDEX audit_log_by_time;
CREATE INDEX audit_log_by_time ON audit_log (tenant_id, created_at, operation_id);

DROP INDEX inbox_events_of_order;
CREATE INDEX inbox_events_of_order ON inbox_events (tenant_id, channel, external_order_id, received_at, event_id);

DROP INDEX issues_of_order;
CREATE INDEX issues_of_order ON issues (tenant_id, channel, external_order_id);

DROP INDEX order_checks_by_verdict;
CREATE INDEX order_checks_by_verdict ON order_checks (tenant_id, verdict, ordered_at, order_id);

DROP INDEX orders_by_channel;
CREATE INDEX orders_by_channel ON orders (tenant_id, channel, created_at);

DROP INDEX orders_by_time;
CREATE INDEX orders_by_time ON orders (tenant_id, created_at, order_id);

DROP INDEX outbox_by_order;
CREATE INDEX outbox_by_order ON outbox (tenant_id, order_id, position);

DROP INDEX orders_tenant_id_channel_external_order_id_key;
ALTER TABLE orders ADD CONSTRAINT orders_tenant_id_channel_external_order_id_key UNIQUE (tenant_id, channel, external_order_id);

DROP INDEX outbox_tenant_id_operation_id_kind_key;
ALTER TABLE outbox ADD CONSTRAINT outbox_tenant_id_operation_id_kind_key UNIQUE (tenant_id, operation_id, kind);

DROP INDEX payments_tenant_id_order_id_reference_key;
ALTER TABLE payments ADD CONSTRAINT payments_tenant_id_order_id_reference_key UNIQUE (tenant_id, order_id, reference);

DROP INDEX refunds_tenant_id_order_id_external_refund_id_key;
ALTER TABLE refunds ADD CONSTRAINT refunds_tenant_id_order_id_external_refund_id_key UNIQUE (tenant_id, order_id, external_refund_id);

DROP INDEX shipments_tenant_id_order_id_external_shipment_id_key;
ALTER TABLE shipments ADD CONSTRAINT shipments_tenant_id_order_id_external_shipment_id_key UNIQUE (tenant_id, order_id, external_shipment_id);

END $$;
