-- The tables that an order touches, with their indexes, as they were when the baseline was made. They do not follow the migrations:
-- a slimmer schema of the service is to count as a gain. PostgreSQL and SQLite both read this.

CREATE TABLE api_keys (
    key_hash TEXT NOT NULL, key_id TEXT NOT NULL, tenant_id TEXT NOT NULL, client_id TEXT NOT NULL, scopes TEXT NOT NULL,
    created_at TIMESTAMP NOT NULL DEFAULT CURRENT_TIMESTAMP, revoked_at TIMESTAMP,
    PRIMARY KEY (key_hash)
);
INSERT INTO api_keys (key_hash, key_id, tenant_id, client_id, scopes) VALUES ('hash', 'id', 'acme', 'shop', 'orders:write');

CREATE TABLE claims (
    tenant_id TEXT NOT NULL, client_id TEXT NOT NULL, command TEXT NOT NULL, idempotency_key TEXT NOT NULL,
    fingerprint TEXT NOT NULL, operation_id TEXT NOT NULL, created_at TIMESTAMP NOT NULL DEFAULT CURRENT_TIMESTAMP,
    PRIMARY KEY (tenant_id, client_id, command, idempotency_key)
);

CREATE TABLE operations (
    tenant_id TEXT NOT NULL, operation_id TEXT NOT NULL, client_id TEXT NOT NULL, command TEXT NOT NULL,
    idempotency_key TEXT NOT NULL, status TEXT NOT NULL, error TEXT, order_id TEXT, resource TEXT, reply_status INTEGER NOT NULL,
    reply_content_type TEXT NOT NULL, reply_location TEXT, reply_body TEXT, member_digests TEXT, trace_id TEXT NOT NULL,
    created_at TIMESTAMP NOT NULL, updated_at TIMESTAMP NOT NULL, completed_at TIMESTAMP, replay_until TIMESTAMP,
    remember_until TIMESTAMP,
    PRIMARY KEY (tenant_id, operation_id)
);
CREATE INDEX operations_by_time ON operations (tenant_id, created_at, operation_id);
CREATE INDEX operations_by_order ON operations (tenant_id, order_id, created_at) WHERE order_id IS NOT NULL;
CREATE INDEX operations_by_replay_until ON operations (tenant_id, replay_until)
    WHERE reply_body IS NOT NULL AND replay_until IS NOT NULL;
CREATE INDEX operations_by_remember_until ON operations (tenant_id, remember_until) WHERE remember_until IS NOT NULL;

CREATE TABLE orders (
    tenant_id TEXT NOT NULL, order_id TEXT NOT NULL, client_id TEXT NOT NULL, operation_id TEXT NOT NULL, channel TEXT NOT NULL,
    external_order_id TEXT, customer_id TEXT, currency TEXT NOT NULL, status TEXT NOT NULL, reference TEXT NOT NULL,
    erp_reference TEXT, paid_amount TEXT NOT NULL, document TEXT NOT NULL, version BIGINT NOT NULL, created_at TIMESTAMP NOT NULL,
    updated_at TIMESTAMP NOT NULL,
    PRIMARY KEY (tenant_id, order_id),
    UNIQUE (tenant_id, channel, external_order_id)
);
CREATE INDEX orders_by_time ON orders (tenant_id, created_at, order_id);
CREATE INDEX orders_by_customer ON orders (tenant_id, customer_id, created_at) WHERE customer_id IS NOT NULL;

CREATE TABLE order_lines (
    tenant_id TEXT NOT NULL, order_id TEXT NOT NULL, line_no INTEGER NOT NULL, kind TEXT NOT NULL, sku TEXT, qty TEXT NOT NULL,
    document TEXT NOT NULL,
    PRIMARY KEY (tenant_id, order_id, line_no),
    FOREIGN KEY (tenant_id, order_id) REFERENCES orders (tenant_id, order_id)
);

CREATE TABLE outbox (
    tenant_id TEXT NOT NULL, message_id TEXT NOT NULL, operation_id TEXT NOT NULL, kind TEXT NOT NULL, order_id TEXT NOT NULL,
    position BIGINT NOT NULL, state TEXT NOT NULL, payload TEXT NOT NULL, created_at TIMESTAMP NOT NULL,
    channel TEXT NOT NULL DEFAULT 'erp', next_attempt_at TIMESTAMP NOT NULL, attempts INTEGER NOT NULL DEFAULT 0,
    spent INTEGER NOT NULL DEFAULT 0, spent_since TIMESTAMP, lease_token TEXT, unknown_since TIMESTAMP,
    resend_asked INTEGER NOT NULL DEFAULT 0, last_outcome TEXT, trace_id TEXT NOT NULL,
    PRIMARY KEY (tenant_id, message_id),
    UNIQUE (tenant_id, operation_id, kind)
);
CREATE INDEX outbox_by_order ON outbox (tenant_id, order_id, position);
CREATE INDEX outbox_by_due ON outbox (tenant_id, channel, state, next_attempt_at);
