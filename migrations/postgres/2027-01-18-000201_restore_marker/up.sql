-- Shows whether the database was loaded from a dump. The table's comment holds its OID, which
-- survives a failover and pg_upgrade. A dump keeps the comment, and gives the table another OID.
--
-- Restores into new clusters all assign the same OIDs, so the service runs this file again after
-- each one. A restore creates all tables in a row, and this one is then far from the second table
-- in the comment, so the pair can't recur by chance either.

DO $$ BEGIN
    DROP TABLE IF EXISTS restore_marker;
    CREATE TABLE restore_marker ();
    EXECUTE format('COMMENT ON TABLE restore_marker IS %L',
        concat(to_regclass('restore_marker')::oid, ' ', to_regclass('__diesel_schema_migrations')::oid));
END $$;
