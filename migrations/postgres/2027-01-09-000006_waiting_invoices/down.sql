ALTER TABLE order_checks DROP COLUMN invoicing_waits_for;
