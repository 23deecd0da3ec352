DO $$ BEGIN
    DROP TABLE orders_to_name;
    DROP TABLE order_names;
END $$;
