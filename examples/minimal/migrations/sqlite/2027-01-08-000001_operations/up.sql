-- One row for each idempotency key. All times are in UTC.
CREATE TABLE operations (
    id                    TEXT NOT NULL PRIMARY KEY,
    client_id             TEXT NOT NULL,
    idempotency_key       TEXT NOT NULL,
    -- The SHA-256 of the method, the path, the query and the body.
    fingerprint           BLOB NOT NULL,
    created_at            TIMESTAMP NOT NULL,

    status                TEXT NOT NULL DEFAULT 'processing',
    detail                TEXT,
    -- These are null until the status is final, so nothing expires before then.
    response_expires_at   TIMESTAMP,
    key_expires_at        TIMESTAMP,

    -- Only the transaction that inserts the row ever sees the status 0.
    response_status       INTEGER NOT NULL DEFAULT 0,
    response_content_type TEXT,
    response_location     TEXT,
    -- The body is deleted after the response TTL. The ID of what the command created stays.
    response_body         TEXT,
    resource_id           TEXT,

    -- This constraint guarantees that a key executes only once.
    UNIQUE (client_id, idempotency_key)
);

-- The cleanup finds its rows through these.
CREATE INDEX operations_by_key_expiry ON operations (key_expires_at);
CREATE INDEX operations_by_response_expiry ON operations (response_expires_at)
    WHERE response_body IS NOT NULL;
