-- The version of the rules by which the monthly statement has read the shop's side of an order, and
-- a tenant's orders up to its cursors. A worker reads them again if its own rules are newer.
--
-- A row that has a version but no shop side stands for an order that can't be read.

DO $$ BEGIN

ALTER TABLE statement_orders ADD COLUMN rules INTEGER NOT NULL DEFAULT 0;
ALTER TABLE statement_cursors ADD COLUMN rules INTEGER NOT NULL DEFAULT 0;

END $$;
