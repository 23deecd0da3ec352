DO $$ BEGIN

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

ALTER INDEX audit_log_pkey RENAME TO interventions_pkey;
ALTER INDEX audit_log_by_target RENAME TO interventions_by_target;
ALTER INDEX audit_log_by_time RENAME TO interventions_by_time;
ALTER INDEX operations_by_retain_until RENAME TO operations_by_remember_until;
ALTER INDEX orders_rejected RENAME TO orders_refused;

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

END $$;
