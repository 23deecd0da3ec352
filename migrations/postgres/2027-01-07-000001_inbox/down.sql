DO $$ BEGIN
    DROP TABLE shop_orders;
    DROP TABLE inbox_events;
    DROP TABLE shops;
END $$;
