-- The limit: the rows of `order.sql` in one statement. The claim feeds the other inserts, so that a key that is taken writes nothing.
\set turn :turn + 1
\set number 1000000000000 + :turn * 1000 + :client_id
\set spread hash(:number, 0)
WITH claim AS (
    INSERT INTO claims (tenant_id, client_id, command, idempotency_key, fingerprint, operation_id)
    VALUES ('acme', 'shop', 'orders.create', :spread || '-key-of-an-order', :fingerprint, 'op_' || :spread || '-of-an-order')
    ON CONFLICT DO NOTHING
    RETURNING tenant_id, client_id, command, idempotency_key, operation_id, created_at
), head AS (
    INSERT INTO orders (tenant_id, order_id, client_id, operation_id, channel, external_order_id, customer_id, currency, status,
        reference, payment_status, paid_amount, document, version, created_at, updated_at)
    SELECT tenant_id, 'ord_made-at-the-time-of-' || :number, client_id, operation_id, 'web', 'web-' || :number, 'cus_' || :spread,
        'EUR', 'accepted', 'web/web-' || :number, 'unpaid', '0', :head, 1, created_at, created_at
    FROM claim
    RETURNING order_id
), lines AS (
    INSERT INTO order_lines (tenant_id, order_id, line_no, kind, sku, qty, document)
    SELECT tenant_id, order_id, line.*
    FROM claim, head, (VALUES (1, 'product', 'COFFEE-1KG', '1', :line_1), (2, 'product', 'MUG-01', '2', :line_2)) AS line
), terms AS (
    INSERT INTO order_names (tenant_id, name, order_id)
    SELECT tenant_id, term.*, order_id FROM claim, head, (VALUES ('coffee-1kg'), ('mug-01')) AS term
), message AS (
    INSERT INTO outbox (tenant_id, message_id, operation_id, kind, order_id, position, state, payload, created_at, destination,
        next_attempt_at, trace_id)
    SELECT tenant_id, 'msg_made-at-the-time-of-' || :number, operation_id, 'order.created', order_id, 1, 'waiting', :payload,
        created_at, 'erp', created_at, :trace_id
    FROM claim, head
)
INSERT INTO operations (tenant_id, operation_id, client_id, command, idempotency_key, status, error, order_id, resource,
    response_status, response_content_type, response_location, response_body, field_digests, trace_id, created_at, updated_at)
SELECT tenant_id, operation_id, client_id, command, idempotency_key, 'processing', NULL, order_id, '/v1/orders/' || order_id, 201,
    'application/json', '/v1/orders/' || order_id, :reply, :digests, :trace_id, created_at, created_at
FROM claim, head;
