-- No shop is connected any more, and what waits of them is lost.

DO $$ BEGIN
    DROP TABLE deliveries;
    DROP TABLE shops;
END $$;
