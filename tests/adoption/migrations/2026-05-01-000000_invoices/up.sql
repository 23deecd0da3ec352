CREATE TABLE invoices (
    id          TEXT PRIMARY KEY,
    user_id     TEXT NOT NULL,
    customer    TEXT NOT NULL,
    cents       INTEGER NOT NULL,
    is_exported BOOLEAN NOT NULL DEFAULT FALSE,
    erp_id      TEXT
);
