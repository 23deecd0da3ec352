DO $$ BEGIN
    DROP INDEX operations_by_time;
    CREATE INDEX operations_by_time ON operations (tenant_id, created_at, operation_id);
END $$;
