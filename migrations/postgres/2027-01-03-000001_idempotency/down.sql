DO $$ BEGIN
    DROP TABLE operations;
    DROP TABLE claims;
END $$;
