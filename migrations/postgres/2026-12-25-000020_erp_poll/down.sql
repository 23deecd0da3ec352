ALTER TABLE connections
    DROP COLUMN poll_fault,
    DROP COLUMN polled_until,
    DROP COLUMN next_poll_at;
