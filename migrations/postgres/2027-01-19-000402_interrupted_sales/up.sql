-- Staff cancel a sales order in Odoo to edit it, so a check waits to see whether it stays cancelled.

DO $$ BEGIN
    ALTER TABLE order_checks ADD COLUMN cancelled_since TIMESTAMP;
    ALTER TABLE order_checks ADD COLUMN quotation_since TIMESTAMP;
END $$;
