-- A shop's round can also sync its prices. The column enabled goes on to stand for its stock, and a
-- round runs if either is set. A change of more than price_limit percent waits for an operator.

DO $$ BEGIN

ALTER TABLE stock_syncs ADD COLUMN prices_enabled BOOLEAN NOT NULL DEFAULT FALSE;
ALTER TABLE stock_syncs ADD COLUMN price_limit INTEGER NOT NULL DEFAULT 0;

END $$;
