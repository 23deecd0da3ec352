DROP INDEX order_checks_unbooked;
ALTER TABLE order_checks DROP COLUMN unbooked_since;
