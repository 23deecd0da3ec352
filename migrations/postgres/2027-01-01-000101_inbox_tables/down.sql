-- Restores the schema, not the rows: this runs only when every migration is reverted.

DO $$ BEGIN
    DROP TABLE issues;
    DROP TABLE shop_orders;
    DROP TABLE inbox_events;

    CREATE TABLE deliveries (
        tenant_id         TEXT COLLATE "C" NOT NULL,
        delivery_id       TEXT COLLATE "C" NOT NULL,
        channel           TEXT COLLATE "C" NOT NULL,
        external_order_id TEXT COLLATE "C",
        modified_at       TIMESTAMP NOT NULL,
        topic             TEXT NOT NULL,
        body              TEXT NOT NULL,
        state             TEXT NOT NULL,
        reason            TEXT,
        received_at       TIMESTAMP NOT NULL,
        updated_at        TIMESTAMP NOT NULL,
        forget_at         TIMESTAMP,
        about             TEXT,
        PRIMARY KEY (tenant_id, delivery_id)
    );
    CREATE INDEX deliveries_of_order ON deliveries (tenant_id, channel, external_order_id, modified_at);
    CREATE INDEX deliveries_told ON deliveries (tenant_id, channel, external_order_id) WHERE reason <> '';
END $$;
