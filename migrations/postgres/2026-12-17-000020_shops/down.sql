-- Disconnects all shops. Their unprocessed events are lost.

DO $$ BEGIN
    DROP TABLE deliveries;
    DROP TABLE shops;
END $$;
