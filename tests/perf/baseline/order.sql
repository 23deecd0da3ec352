-- The baseline: what one order writes, each statement by itself, in one transaction. `texts.json` has the longer texts, as the
-- service wrote them; `spread` makes keys that fall all over an index, `number` ids that grow with the time.
\set turn :turn + 1
\set number 1000000000000 + :turn * 1000 + :client_id
\set spread hash(:number, 0)
BEGIN;
INSERT INTO claims (tenant_id, client_id, command, idempotency_key, fingerprint, operation_id)
VALUES ('acme', 'shop', 'orders.create', :spread || '-key-of-an-order', :fingerprint, 'op_' || :spread || '-of-an-order')
ON CONFLICT DO NOTHING;
INSERT INTO orders (tenant_id, order_id, client_id, operation_id, channel, external_order_id, customer_id, currency, status,
    reference, payment_status, paid_amount, document, version, created_at, updated_at)
VALUES ('acme', 'ord_made-at-the-time-of-' || :number, 'shop', 'op_' || :spread || '-of-an-order', 'web', 'web-' || :number,
    'cus_' || :spread, 'EUR', 'accepted', 'web/web-' || :number, 'unpaid', '0', :head, 1, CURRENT_TIMESTAMP, CURRENT_TIMESTAMP);
INSERT INTO order_lines (tenant_id, order_id, line_no, kind, sku, qty, document)
VALUES ('acme', 'ord_made-at-the-time-of-' || :number, 1, 'product', 'COFFEE-1KG', '1', :line_1),
    ('acme', 'ord_made-at-the-time-of-' || :number, 2, 'product', 'MUG-01', '2', :line_2);
INSERT INTO order_names (tenant_id, name, order_id)
VALUES ('acme', 'coffee-1kg', 'ord_made-at-the-time-of-' || :number), ('acme', 'mug-01', 'ord_made-at-the-time-of-' || :number);
INSERT INTO outbox (tenant_id, message_id, operation_id, kind, order_id, position, state, payload, created_at, destination,
    next_attempt_at, trace_id)
VALUES ('acme', 'msg_made-at-the-time-of-' || :number, 'op_' || :spread || '-of-an-order', 'order.created',
    'ord_made-at-the-time-of-' || :number, 1, 'waiting', :payload, CURRENT_TIMESTAMP, 'erp', CURRENT_TIMESTAMP, :trace_id);
INSERT INTO operations (tenant_id, operation_id, client_id, command, idempotency_key, status, error, order_id, resource,
    response_status, response_content_type, response_location, response_body, field_digests, trace_id, created_at, updated_at)
VALUES ('acme', 'op_' || :spread || '-of-an-order', 'shop', 'orders.create', :spread || '-key-of-an-order', 'processing', NULL,
    'ord_made-at-the-time-of-' || :number, '/v1/orders/ord_made-at-the-time-of-' || :number, 201, 'application/json',
    '/v1/orders/ord_made-at-the-time-of-' || :number, :reply, :digests, :trace_id, CURRENT_TIMESTAMP, CURRENT_TIMESTAMP);
COMMIT;
