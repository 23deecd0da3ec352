ALTER TABLE audit_log RENAME TO interventions;

ALTER TABLE api_keys RENAME COLUMN last_used_at TO last_used_on;

ALTER TABLE operations RENAME COLUMN response_status TO reply_status;
ALTER TABLE operations RENAME COLUMN response_content_type TO reply_content_type;
ALTER TABLE operations RENAME COLUMN response_location TO reply_location;
ALTER TABLE operations RENAME COLUMN response_body TO reply_body;
ALTER TABLE operations RENAME COLUMN field_digests TO member_digests;
ALTER TABLE operations RENAME COLUMN retain_until TO remember_until;

ALTER TABLE orders RENAME COLUMN reduced_lines TO lowered_lines;
ALTER TABLE orders RENAME COLUMN last_sequence TO last_state_number;

ALTER TABLE outbox RENAME COLUMN counted_attempts TO spent;
ALTER TABLE outbox RENAME COLUMN failing_since TO spent_since;
ALTER TABLE outbox RENAME COLUMN resend_requested TO resend_asked;
ALTER TABLE outbox RENAME COLUMN destination_changed TO elsewhere;

ALTER TABLE connections RENAME COLUMN circuit_open_since TO resting_since;
ALTER TABLE connections RENAME COLUMN poll_error TO poll_fault;

ALTER TABLE shops RENAME COLUMN next_poll_at TO next_look_at;
ALTER TABLE shops RENAME COLUMN webhook_error TO webhook_fault;
ALTER TABLE shops RENAME COLUMN webhook_error_since TO webhook_fault_since;
ALTER TABLE shops RENAME COLUMN poll_error TO catch_up_fault;
ALTER TABLE shops RENAME COLUMN poll_error_since TO catch_up_fault_since;

-- SQLite cannot rename an index.
DROP INDEX audit_log_by_target;
DROP INDEX audit_log_by_time;
DROP INDEX operations_by_retain_until;
DROP INDEX orders_rejected;

CREATE INDEX interventions_by_target ON interventions (tenant_id, target_operation_id);
CREATE INDEX interventions_by_time ON interventions (tenant_id, created_at, operation_id);
CREATE INDEX operations_by_remember_until ON operations (tenant_id, remember_until)
    WHERE remember_until IS NOT NULL;
CREATE INDEX orders_refused ON orders (tenant_id, updated_at, operation_id)
    WHERE status = 'rejected' AND given_up_at IS NULL;

-- The planner's fixed statistics do not follow a new name. ANALYZE makes the connection read them.
DELETE FROM sqlite_stat1 WHERE tbl IN ('audit_log', 'interventions');
INSERT INTO sqlite_stat1 (tbl, idx, stat) VALUES
    ('interventions', 'sqlite_autoindex_interventions_1', '1000000 125000 3 noskipscan'),
    ('interventions', 'interventions_by_target', '1000000 125000 3 noskipscan'),
    ('interventions', 'interventions_by_time', '1000000 125000 3 1 noskipscan'),
    ('operations', 'operations_by_remember_until', '10000 1250 1 noskipscan'),
    ('orders', 'orders_refused', '10000 1250 1 1 noskipscan');
ANALYZE sqlite_schema;

UPDATE outbox SET state = 'parked' WHERE state = 'dead_letter';
UPDATE outbox SET state = 'refused' WHERE state = 'rejected';
UPDATE outbox SET last_outcome = 'refused' WHERE last_outcome = 'rejected';
UPDATE attempts SET outcome = 'refused' WHERE outcome = 'rejected';
UPDATE connections SET pause_outcome = 'refused' WHERE pause_outcome = 'rejected';
UPDATE operations SET error = 'RefusedByErp' WHERE error = 'RejectedByErp';
UPDATE operations SET error = 'RefusedByMailServer' WHERE error = 'RejectedByMailServer';

UPDATE outbox
SET kind = 'order.settled',
    payload = replace(
        replace(payload, '"type":"order.bookkeeping_due"', '"type":"order.settled"'),
        '"bookkeeping":{', '"settlement":{')
WHERE kind = 'order.bookkeeping_due';

UPDATE order_checks
SET comparison = replace(comparison, '"kind":"outstanding_return"', '"kind":"unsettled_return"')
WHERE comparison LIKE '%"kind":"outstanding_return"%';
