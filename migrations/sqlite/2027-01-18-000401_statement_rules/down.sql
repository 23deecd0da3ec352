ALTER TABLE statement_cursors DROP COLUMN rules;
ALTER TABLE statement_orders DROP COLUMN rules;
