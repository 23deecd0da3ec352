DROP TABLE stock_syncs;
ALTER TABLE stock DROP COLUMN read_at;
