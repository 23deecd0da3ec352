-- Idempotency: the claim of each key, and the result of its command.
--
-- A command inserts its claim, writes its effects and inserts its operation in one transaction.
-- After a crash, either all three have happened or none has.

-- One row reserves one idempotency key. The primary key decides which of two concurrent requests
-- executes. A claim is never updated, and outlives the stored response.
CREATE TABLE claims (
    tenant_id       TEXT NOT NULL,
    client_id       TEXT NOT NULL,
    command         TEXT NOT NULL,
    idempotency_key TEXT NOT NULL,
    -- A retry with this fingerprint is replayed. Any other payload is a conflict.
    fingerprint     TEXT NOT NULL,
    operation_id    TEXT NOT NULL,
    created_at      TIMESTAMP NOT NULL DEFAULT (strftime('%Y-%m-%d %H:%M:%f', 'now')),
    PRIMARY KEY (tenant_id, client_id, command, idempotency_key)
) WITHOUT ROWID;

-- The result of a command: its stored response, and how far its delivery has come.
CREATE TABLE operations (
    tenant_id          TEXT NOT NULL,
    operation_id       TEXT NOT NULL,
    client_id          TEXT NOT NULL,
    command            TEXT NOT NULL,
    idempotency_key    TEXT NOT NULL,
    -- processing, unresolved (it needs an operator), succeeded or failed.
    status             TEXT NOT NULL,
    error              TEXT,
    order_id           TEXT,
    resource           TEXT,
    -- The stored response. Its body is deleted after the response TTL.
    reply_status       INTEGER NOT NULL,
    reply_content_type TEXT NOT NULL,
    reply_location     TEXT,
    reply_body         TEXT,
    -- Digests of the payload's members, so that a conflict can say which of them differ.
    member_digests     TEXT,
    trace_id           TEXT NOT NULL,
    created_at         TIMESTAMP NOT NULL,
    updated_at         TIMESTAMP NOT NULL,
    completed_at       TIMESTAMP,
    -- The ends of the response TTL and of the key retention. NULL until the operation is final.
    replay_until       TIMESTAMP,
    remember_until     TIMESTAMP,
    PRIMARY KEY (tenant_id, operation_id)
);

CREATE INDEX operations_by_time ON operations (tenant_id, created_at, operation_id);
CREATE INDEX operations_by_order ON operations (tenant_id, order_id, created_at)
    WHERE order_id IS NOT NULL;

-- The cleaner finds expired responses and expired keys by these two indexes.
CREATE INDEX operations_by_replay_until ON operations (tenant_id, replay_until)
    WHERE reply_body IS NOT NULL AND replay_until IS NOT NULL;
CREATE INDEX operations_by_remember_until ON operations (tenant_id, remember_until)
    WHERE remember_until IS NOT NULL;

CREATE INDEX operations_unresolved ON operations (tenant_id, updated_at, operation_id)
    WHERE status = 'unresolved';
