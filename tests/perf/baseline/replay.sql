-- The limit of replays: the caller, the claim and the stored response of an order, in one statement. There must be the orders of 16
-- clients, 100 of each.
\set number 1000000000000 + random(1, 100) * 1000 + random(0, 15)
\set spread hash(:number, 0)
SELECT scopes, fingerprint, operation_id, error, order_id, resource, reply_status, reply_content_type, reply_location, reply_body,
    member_digests, replay_until, remember_until, CURRENT_TIMESTAMP
FROM api_keys JOIN claims USING (tenant_id, client_id) JOIN operations USING (tenant_id, operation_id)
WHERE key_hash = 'hash' AND revoked_at IS NULL AND claims.command = 'orders.create'
    AND claims.idempotency_key = :spread || '-key-of-an-order';
