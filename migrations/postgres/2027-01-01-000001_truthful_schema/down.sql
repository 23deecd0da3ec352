DO $$ BEGIN
    CREATE TABLE orders_to_name (
        tenant_id TEXT COLLATE "C" NOT NULL,
        due_at    TIMESTAMP NOT NULL,
        before_id TEXT COLLATE "C" NOT NULL,
        PRIMARY KEY (tenant_id, due_at)
    );

    CREATE TABLE shop_connections (
        tenant_id     TEXT COLLATE "C" NOT NULL,
        channel       TEXT COLLATE "C" NOT NULL,
        kind          TEXT NOT NULL,
        url           TEXT,
        secret_name   TEXT,
        options       TEXT NOT NULL,
        failures      INTEGER NOT NULL DEFAULT 0,
        paused_until  TIMESTAMP,
        pause_reason  TEXT,
        created_at    TIMESTAMP NOT NULL,
        updated_at    TIMESTAMP NOT NULL,
        resting_since TIMESTAMP,
        pause_outcome TEXT,
        restored_at   TIMESTAMP,
        polled_until  TIMESTAMP,
        poll_fault    TEXT,
        stalled_at    TIMESTAMP,
        PRIMARY KEY (tenant_id, channel),
        FOREIGN KEY (tenant_id) REFERENCES tenants (tenant_id)
    );
    INSERT INTO shop_connections (
        tenant_id, channel, kind, url, secret_name, options, failures, paused_until, pause_reason,
        pause_outcome, resting_since, stalled_at, restored_at, created_at, updated_at
    )
    SELECT
        tenant_id, destination, kind, url, secret_name, options, failures, paused_until, pause_reason,
        pause_outcome, resting_since, stalled_at, restored_at, created_at, updated_at
    FROM connections WHERE destination LIKE 'shop:%';
    DELETE FROM connections WHERE destination LIKE 'shop:%';

    UPDATE outbox SET kind = 'payment.received' WHERE kind IN ('refund.created', 'order.shipped');
    UPDATE outbox SET kind = 'message.requested' WHERE kind = 'order.cancelled_at_erp';

    ALTER TABLE connections RENAME COLUMN destination TO channel;
    ALTER TABLE outbox RENAME COLUMN destination TO channel;
END $$;
