-- Gives tables, columns, indexes and stored values the words of the glossary. Stored responses and
-- command names stay as they are, because a retry relies on them.

DO $$ BEGIN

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

-- Citus cannot rename a constraint, but renaming its index has the same effect.
ALTER INDEX interventions_pkey RENAME TO audit_log_pkey;
ALTER INDEX interventions_by_target RENAME TO audit_log_by_target;
ALTER INDEX interventions_by_time RENAME TO audit_log_by_time;
ALTER INDEX operations_by_remember_until RENAME TO operations_by_retain_until;
ALTER INDEX orders_refused RENAME TO orders_rejected;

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

END $$;
