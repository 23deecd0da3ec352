DO $$ BEGIN
    DROP TABLE desk_sessions;
    DROP TABLE api_keys;
    DROP TABLE clients;
    DROP TABLE tenants;
END $$;
