-- A 2xx without a number does not prove that the receiver has stored an order. Such a message is
-- looked up and never resent, if its receiver has confirmed a message before.

ALTER TABLE connections ADD COLUMN has_confirmed BOOLEAN NOT NULL DEFAULT FALSE;
ALTER TABLE outbox ADD COLUMN acknowledged_at TIMESTAMP;
CREATE INDEX outbox_unconfirmed ON outbox (tenant_id, next_attempt_at)
    WHERE state = 'dead_letter' AND acknowledged_at IS NOT NULL;

INSERT INTO sqlite_stat1 (tbl, idx, stat) VALUES ('outbox', 'outbox_unconfirmed', '10000 1250 1 noskipscan');
ANALYZE sqlite_schema;
