ALTER TABLE connections DROP COLUMN poll_fault;
ALTER TABLE connections DROP COLUMN polled_until;
ALTER TABLE connections DROP COLUMN next_poll_at;
