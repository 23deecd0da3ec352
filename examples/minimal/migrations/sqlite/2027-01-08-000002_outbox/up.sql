-- One row for each message that has no final result yet. outbox.rs explains the columns.
CREATE TABLE outbox (
    operation_id  TEXT NOT NULL PRIMARY KEY REFERENCES operations (id),
    reference     TEXT NOT NULL,
    payload       TEXT NOT NULL,
    failures      INTEGER NOT NULL DEFAULT 0,
    is_in_doubt   BOOLEAN NOT NULL DEFAULT FALSE,
    missing_since TIMESTAMP,
    -- When a worker may take the message. While one has it, this is the end of its lease.
    due_at        TIMESTAMP NOT NULL,
    lease_token   TEXT
);

CREATE INDEX outbox_by_due_time ON outbox (due_at);
