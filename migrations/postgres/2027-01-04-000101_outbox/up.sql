-- The outbox: the messages that the service has to send, its attempts, and their destinations.

-- A command writes its message in its own transaction, so the message exists exactly when the
-- command's effect does.
CREATE TABLE outbox (
    tenant_id       TEXT COLLATE "C" NOT NULL,
    message_id      TEXT COLLATE "C" NOT NULL,
    operation_id    TEXT COLLATE "C" NOT NULL,
    kind            TEXT COLLATE "C" NOT NULL,
    order_id        TEXT COLLATE "C" NOT NULL,
    -- The messages of one order reach a destination in this sequence.
    position        BIGINT NOT NULL,
    -- waiting, leased or parked (a dead letter), and in the end delivered, refused, abandoned or
    -- withdrawn.
    state           TEXT NOT NULL,
    payload         TEXT NOT NULL,
    created_at      TIMESTAMP NOT NULL,
    destination     TEXT COLLATE "C" NOT NULL DEFAULT 'erp',
    -- The next attempt of a waiting message, or the end of the lease of a leased one.
    next_attempt_at TIMESTAMP NOT NULL DEFAULT '1970-01-01 00:00:00',
    attempts        INTEGER NOT NULL DEFAULT 0,
    -- The attempts that count against the retry budget, and when the first of them ended.
    spent           INTEGER NOT NULL DEFAULT 0,
    spent_since     TIMESTAMP,
    -- The fencing token. Only the relay that holds it may record a result.
    lease_token     TEXT,
    -- Since when the outcome is unknown. NULL if no attempt can have arrived unnoticed.
    unknown_since   TIMESTAMP,
    -- 1 if an operator has allowed a resend, although no lookup is possible.
    resend_asked    INTEGER NOT NULL DEFAULT 0,
    last_outcome    TEXT,
    trace_id        TEXT NOT NULL DEFAULT '',
    -- 1 if the tenant has changed its ERP, so that the unknown outcome concerns the previous one.
    elsewhere       INTEGER NOT NULL DEFAULT 0,
    -- The span of the transaction that wrote the message. Empty if tracing was off.
    traceparent     TEXT NOT NULL DEFAULT '',
    PRIMARY KEY (tenant_id, message_id),
    UNIQUE (tenant_id, operation_id, kind)
);

CREATE INDEX outbox_by_order ON outbox (tenant_id, order_id, position);
CREATE INDEX outbox_by_due ON outbox (tenant_id, destination, state, next_attempt_at)
    WHERE state IN ('waiting', 'leased');

CREATE TABLE attempts (
    tenant_id  TEXT COLLATE "C" NOT NULL,
    message_id TEXT COLLATE "C" NOT NULL,
    number     INTEGER NOT NULL,
    started_at TIMESTAMP NOT NULL,
    ended_at   TIMESTAMP,
    -- NULL while the attempt runs.
    outcome    TEXT,
    detail     TEXT,
    trace_id   TEXT NOT NULL,
    -- Marks the attempts that the relay has to recognise later, such as not_found or taken_over.
    code       TEXT,
    -- What had no mapping, such as sku:MUG-01, if that made the attempt fail.
    unmapped   TEXT,
    PRIMARY KEY (tenant_id, message_id, number),
    FOREIGN KEY (tenant_id, message_id) REFERENCES outbox (tenant_id, message_id) ON DELETE CASCADE
);

-- A tenant's ERP, its mail server, and the shops that it notifies.
CREATE TABLE connections (
    tenant_id     TEXT COLLATE "C" NOT NULL,
    destination   TEXT COLLATE "C" NOT NULL,
    -- The connector, such as odoo or smtp.
    kind          TEXT NOT NULL,
    url           TEXT,
    -- The environment variable that holds the secret. No table holds a secret.
    secret_name   TEXT,
    options       TEXT NOT NULL,
    -- The circuit breaker: the failures in a row, until when the circuit is open, and why.
    failures      INTEGER NOT NULL DEFAULT 0,
    paused_until  TIMESTAMP,
    pause_reason  TEXT,
    created_at    TIMESTAMP NOT NULL,
    updated_at    TIMESTAMP NOT NULL,
    -- When the outage began, and the outcome that opened the circuit.
    resting_since TIMESTAMP,
    pause_outcome TEXT,
    -- When the database was last restored. The ERP may have orders that the backup lacks.
    restored_at   TIMESTAMP,
    -- The poll of the ERP: when it is due (NULL means now), its cursor, and its last error.
    next_poll_at  TIMESTAMP,
    polled_until  TIMESTAMP,
    poll_fault    TEXT,
    -- When a probe of the circuit breaker last timed out, which restarts the settle window.
    stalled_at    TIMESTAMP,
    -- A JSON object from a source, such as sku:MUG-01, to the ERP's product code or tax id.
    mappings      TEXT NOT NULL DEFAULT '{}',
    -- Since when an operator has paused the connection.
    paused_at     TIMESTAMP,
    -- The last failure that counted against the connection. It stays after the outage.
    last_error    TEXT,
    last_error_at TIMESTAMP,
    PRIMARY KEY (tenant_id, destination),
    FOREIGN KEY (tenant_id) REFERENCES tenants (tenant_id)
);

-- Mails to customers. Their content and recipient are stored only in the outbox row with the same
-- message_id, and are deleted with that row.
CREATE TABLE messages (
    tenant_id    TEXT COLLATE "C" NOT NULL,
    message_id   TEXT COLLATE "C" NOT NULL,
    order_id     TEXT COLLATE "C" NOT NULL,
    client_id    TEXT COLLATE "C" NOT NULL,
    operation_id TEXT COLLATE "C" NOT NULL,
    template     TEXT NOT NULL,
    locale       TEXT NOT NULL,
    -- processing, unresolved (it needs an operator), sent or failed.
    status       TEXT NOT NULL,
    created_at   TIMESTAMP NOT NULL,
    updated_at   TIMESTAMP NOT NULL,
    PRIMARY KEY (tenant_id, message_id),
    FOREIGN KEY (tenant_id, order_id) REFERENCES orders (tenant_id, order_id)
);
