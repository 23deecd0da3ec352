ALTER TABLE orders DROP COLUMN reversals;
