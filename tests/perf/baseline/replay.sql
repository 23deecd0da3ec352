-- The limit of replays: the claim and the stored response of an order, in one statement. There must be the orders of 16
-- clients, 100 of each.
\set number 1000000000000 + random(1, 100) * 1000 + random(0, 15)
\set spread hash(:number, 0)
SELECT fingerprint, operation_id, error, order_id, resource, response_status, response_content_type, response_location, response_body,
    field_digests, replay_until, retain_until, CURRENT_TIMESTAMP
FROM claims JOIN operations USING (tenant_id, operation_id)
WHERE tenant_id = 'acme' AND claims.client_id = 'shop' AND claims.command = 'orders.create'
    AND claims.idempotency_key = :spread || '-key-of-an-order';
