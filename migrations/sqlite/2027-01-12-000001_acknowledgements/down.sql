DROP INDEX outbox_unconfirmed;
ALTER TABLE outbox DROP COLUMN acknowledged_at;
ALTER TABLE connections DROP COLUMN has_confirmed;
