DROP INDEX order_checks_waiting;
ALTER TABLE order_checks DROP COLUMN invoicing_waits_for;
