DO $$ BEGIN
    DROP TABLE stock_syncs;
    DROP TABLE reservation_lines;
    DROP TABLE reservations;
    DROP TABLE stock;
END $$;
