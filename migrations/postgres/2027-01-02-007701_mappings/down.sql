DO $$ BEGIN
    ALTER TABLE attempts DROP COLUMN unmapped;
    ALTER TABLE connections DROP COLUMN mappings;
END $$;
