-- A single connection, shop or chat webhook can be allowed to use a private address. Without that,
-- `ORDERS_ERP_ALLOW_PRIVATE` decides, as before.

DO $$ BEGIN
    ALTER TABLE connections ADD COLUMN allow_private BOOLEAN NOT NULL DEFAULT FALSE;
    ALTER TABLE shops ADD COLUMN allow_private BOOLEAN NOT NULL DEFAULT FALSE;
    ALTER TABLE recipients ADD COLUMN allow_private BOOLEAN NOT NULL DEFAULT FALSE;
END $$;
