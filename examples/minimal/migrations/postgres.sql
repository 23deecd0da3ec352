-- One row per idempotency key.
CREATE TABLE IF NOT EXISTS operations (
    id                BIGINT GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    client_id         TEXT NOT NULL,
    idempotency_key   TEXT NOT NULL,
    fingerprint       BYTEA NOT NULL,  -- SHA-256 of the method, path and payload
    expires_at        BIGINT NOT NULL, -- Unix time in seconds
    -- The stored response. Only the transaction that inserts the row ever sees the defaults.
    response_status   INTEGER NOT NULL DEFAULT 0,
    response_type     TEXT NOT NULL DEFAULT '',
    response_location TEXT,
    response_body     TEXT NOT NULL DEFAULT '',
    -- Picks the one request that executes.
    UNIQUE (client_id, idempotency_key)
);
CREATE INDEX IF NOT EXISTS operations_by_expiry ON operations (expires_at);

-- The application's own data.
CREATE TABLE IF NOT EXISTS orders (
    id        BIGINT GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    client_id TEXT NOT NULL,
    sku       TEXT NOT NULL,
    quantity  INTEGER NOT NULL,
    status    TEXT NOT NULL DEFAULT 'accepted'
);

-- A SKU without a row is never out of stock.
CREATE TABLE IF NOT EXISTS stock (
    sku       TEXT PRIMARY KEY,
    available INTEGER NOT NULL
);
INSERT INTO stock VALUES ('RARE', 1) ON CONFLICT DO NOTHING;
