-- Since when the oldest money of an order has waited for staff to book it in the ERP. NULL if there is
-- none. An order that was checked before gets its own date, which only sorts the list.

DO $$ BEGIN

ALTER TABLE order_checks ADD COLUMN unbooked_since TIMESTAMP;

UPDATE order_checks SET unbooked_since = ordered_at WHERE comparison LIKE '%"notBookedYet":[{%';

CREATE INDEX order_checks_unbooked ON order_checks (tenant_id, unbooked_since)
    WHERE unbooked_since IS NOT NULL;

END $$;
