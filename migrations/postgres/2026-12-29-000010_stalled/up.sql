-- When a probe of the circuit breaker last waited in vain: the settle window begins anew there. The version before leaves it alone.
DO $$ BEGIN
    ALTER TABLE connections ADD COLUMN stalled_at TIMESTAMP;
    ALTER TABLE shop_connections ADD COLUMN stalled_at TIMESTAMP;
END $$;
