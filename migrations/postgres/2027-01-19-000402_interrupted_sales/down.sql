DO $$ BEGIN
    ALTER TABLE order_checks DROP COLUMN quotation_since;
    ALTER TABLE order_checks DROP COLUMN cancelled_since;
END $$;
