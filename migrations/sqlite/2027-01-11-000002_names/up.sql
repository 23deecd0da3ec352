-- Gives tables, columns, indexes and stored values the words of the glossary. Stored responses and
-- command names stay as they are, because a retry relies on them.

ALTER TABLE interventions RENAME TO audit_log;

ALTER TABLE api_keys RENAME COLUMN last_used_on TO last_used_at;

ALTER TABLE operations RENAME COLUMN reply_status TO response_status;
ALTER TABLE operations RENAME COLUMN reply_content_type TO response_content_type;
ALTER TABLE operations RENAME COLUMN reply_location TO response_location;
ALTER TABLE operations RENAME COLUMN reply_body TO response_body;
ALTER TABLE operations RENAME COLUMN member_digests TO field_digests;
ALTER TABLE operations RENAME COLUMN remember_until TO retain_until;

ALTER TABLE orders RENAME COLUMN lowered_lines TO reduced_lines;
ALTER TABLE orders RENAME COLUMN last_state_number TO last_sequence;

ALTER TABLE outbox RENAME COLUMN spent TO counted_attempts;
ALTER TABLE outbox RENAME COLUMN spent_since TO failing_since;
ALTER TABLE outbox RENAME COLUMN resend_asked TO resend_requested;
ALTER TABLE outbox RENAME COLUMN elsewhere TO destination_changed;

ALTER TABLE connections RENAME COLUMN resting_since TO circuit_open_since;
ALTER TABLE connections RENAME COLUMN poll_fault TO poll_error;

ALTER TABLE shops RENAME COLUMN next_look_at TO next_poll_at;
ALTER TABLE shops RENAME COLUMN webhook_fault TO webhook_error;
ALTER TABLE shops RENAME COLUMN webhook_fault_since TO webhook_error_since;
ALTER TABLE shops RENAME COLUMN catch_up_fault TO poll_error;
ALTER TABLE shops RENAME COLUMN catch_up_fault_since TO poll_error_since;

-- SQLite cannot rename an index.
DROP INDEX interventions_by_target;
DROP INDEX interventions_by_time;
DROP INDEX operations_by_remember_until;
DROP INDEX orders_refused;

CREATE INDEX audit_log_by_target ON audit_log (tenant_id, target_operation_id);
CREATE INDEX audit_log_by_time ON audit_log (tenant_id, created_at, operation_id);
CREATE INDEX operations_by_retain_until ON operations (tenant_id, retain_until)
    WHERE retain_until IS NOT NULL;
CREATE INDEX orders_rejected ON orders (tenant_id, updated_at, operation_id)
    WHERE status = 'rejected' AND given_up_at IS NULL;

-- The planner's fixed statistics do not follow a new name. ANALYZE makes the connection read them.
DELETE FROM sqlite_stat1 WHERE tbl IN ('interventions', 'audit_log');
INSERT INTO sqlite_stat1 (tbl, idx, stat) VALUES
    ('audit_log', 'sqlite_autoindex_audit_log_1', '1000000 125000 3 noskipscan'),
    ('audit_log', 'audit_log_by_target', '1000000 125000 3 noskipscan'),
    ('audit_log', 'audit_log_by_time', '1000000 125000 3 1 noskipscan'),
    ('operations', 'operations_by_retain_until', '10000 1250 1 noskipscan'),
    ('orders', 'orders_rejected', '10000 1250 1 1 noskipscan');
ANALYZE sqlite_schema;

UPDATE outbox SET state = 'dead_letter' WHERE state = 'parked';
UPDATE outbox SET state = 'rejected' WHERE state = 'refused';
UPDATE outbox SET last_outcome = 'rejected' WHERE last_outcome = 'refused';
UPDATE attempts SET outcome = 'rejected' WHERE outcome = 'refused';
UPDATE connections SET pause_outcome = 'rejected' WHERE pause_outcome = 'refused';
UPDATE operations SET error = 'RejectedByErp' WHERE error = 'RefusedByErp';
UPDATE operations SET error = 'RejectedByMailServer' WHERE error = 'RefusedByMailServer';

-- JSON escapes the quotes within a text, so each pattern below matches only a field.
-- No receiver gets a bookkeeping request, so its payload may change.
UPDATE outbox
SET kind = 'order.bookkeeping_due',
    payload = replace(
        replace(payload, '"type":"order.settled"', '"type":"order.bookkeeping_due"'),
        '"settlement":{', '"bookkeeping":{')
WHERE kind = 'order.settled';

UPDATE order_checks
SET comparison = replace(comparison, '"kind":"unsettled_return"', '"kind":"outstanding_return"')
WHERE comparison LIKE '%"kind":"unsettled_return"%';

-- The sandbox rejects an order whose fault it does not know. A message to any other ERP stays as
-- it is, because its retry must have the same body.
UPDATE outbox
SET payload = replace(
    replace(payload, '"sandbox.fault":"lost-answer"', '"sandbox.fault":"lost-response"'),
    '"sandbox.fault":"refuse"', '"sandbox.fault":"reject"')
WHERE state IN ('waiting', 'leased', 'dead_letter')
    AND payload LIKE '%"sandbox.fault":%'
    AND EXISTS (
        SELECT 1 FROM connections
        WHERE connections.tenant_id = outbox.tenant_id
            AND connections.destination = outbox.destination
            AND connections.kind = 'sandbox');
