-- Finds the tenants with a due check without looking at any other. A requested check is now due by its
-- `due_at`, like every other.

DO $$ BEGIN
    CREATE INDEX order_checks_of_all_tenants ON order_checks (due_at, tenant_id) WHERE due_at IS NOT NULL;

    UPDATE order_checks SET due_at = requested_at WHERE requested_at IS NOT NULL;
END $$;
