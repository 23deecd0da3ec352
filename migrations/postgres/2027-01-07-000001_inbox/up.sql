-- The inbox: the shops, their webhook events, and the last snapshot of each of their orders.
--
-- A column named forget_at says when the cleaner may delete the row. NULL keeps the row.

CREATE TABLE shops (
    tenant_id            TEXT COLLATE "C" NOT NULL,
    channel              TEXT COLLATE "C" NOT NULL,
    -- The random last segment of the webhook URL. It is looked up before the tenant is known.
    path                 TEXT COLLATE "C" NOT NULL,
    kind                 TEXT NOT NULL,
    -- The environment variables that hold the webhook secret, and the key of the shop's API.
    secret_name          TEXT NOT NULL,
    api_key_name         TEXT,
    -- A shop without a URL is not polled.
    url                  TEXT,
    settings             TEXT NOT NULL,
    -- The API key that authorises the shop's commands. Its secret is never issued.
    key_hash             TEXT COLLATE "C" NOT NULL,
    paused_at            TIMESTAMP,
    -- When the next poll is due, and the poll's cursor by the shop's clock.
    next_look_at         TIMESTAMP NOT NULL,
    seen_until           TIMESTAMP NOT NULL,
    created_at           TIMESTAMP NOT NULL,
    -- Why its webhooks fail, and since when.
    webhook_fault        TEXT,
    webhook_fault_since  TIMESTAMP,
    -- Why its polls fail, and since when.
    catch_up_fault       TEXT,
    catch_up_fault_since TIMESTAMP,
    -- How many orders one request asks for. A timeout reduces the number.
    page_size            INTEGER NOT NULL DEFAULT 100,
    -- The created_at of the last open order that the poll has read again from the shop.
    compared_until       TIMESTAMP,
    webhook_disabled     BOOLEAN NOT NULL DEFAULT FALSE,
    -- When new settings or an upgrade last changed how the shop's orders are read.
    reading_changed_at   TIMESTAMP,
    PRIMARY KEY (tenant_id, channel),
    FOREIGN KEY (tenant_id) REFERENCES tenants (tenant_id),
    FOREIGN KEY (key_hash) REFERENCES api_keys (key_hash)
);

CREATE INDEX shops_by_path ON shops (path);

-- What a shop has sent, or has returned to a poll.
CREATE TABLE inbox_events (
    tenant_id         TEXT COLLATE "C" NOT NULL,
    event_id          TEXT COLLATE "C" NOT NULL,
    channel           TEXT COLLATE "C" NOT NULL,
    external_order_id TEXT COLLATE "C",
    -- How the event came, such as webhook or poll.
    source            TEXT NOT NULL,
    topic             TEXT NOT NULL,
    received_at       TIMESTAMP NOT NULL,
    -- When to process the event. NULL once it is processed.
    due_at            TIMESTAMP,
    forget_at         TIMESTAMP,
    body              TEXT NOT NULL,
    PRIMARY KEY (tenant_id, event_id),
    FOREIGN KEY (tenant_id) REFERENCES tenants (tenant_id)
);

CREATE INDEX inbox_events_pending
    ON inbox_events (tenant_id, channel, received_at, event_id, due_at) WHERE due_at IS NOT NULL;
CREATE INDEX inbox_events_of_order
    ON inbox_events (tenant_id, channel, external_order_id, received_at, event_id);
CREATE INDEX inbox_events_to_forget ON inbox_events (tenant_id, forget_at)
    WHERE forget_at IS NOT NULL;

-- The last applied snapshot of each order.
CREATE TABLE shop_orders (
    tenant_id         TEXT COLLATE "C" NOT NULL,
    channel           TEXT COLLATE "C" NOT NULL,
    external_order_id TEXT COLLATE "C" NOT NULL,
    -- The snapshot's date, by the shop's clock. An older snapshot is not applied.
    modified_at       TIMESTAMP,
    deleted_at        TIMESTAMP,
    -- Tells two orders apart if the shop gives them the same id.
    identity          TEXT,
    source            TEXT NOT NULL,
    received_at       TIMESTAMP NOT NULL,
    forget_at         TIMESTAMP,
    snapshot          TEXT,
    -- Whether the shop has deducted the goods of an order that is not imported yet.
    holds_stock       BOOLEAN NOT NULL DEFAULT FALSE,
    PRIMARY KEY (tenant_id, channel, external_order_id),
    FOREIGN KEY (tenant_id) REFERENCES tenants (tenant_id)
);

CREATE INDEX shop_orders_to_forget ON shop_orders (tenant_id, forget_at)
    WHERE forget_at IS NOT NULL;
CREATE INDEX shop_orders_holding_stock ON shop_orders (tenant_id, channel) WHERE holds_stock;
