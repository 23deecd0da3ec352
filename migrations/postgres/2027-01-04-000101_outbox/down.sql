DO $$ BEGIN
    DROP TABLE messages;
    DROP TABLE connections;
    DROP TABLE attempts;
    DROP TABLE outbox;
END $$;
