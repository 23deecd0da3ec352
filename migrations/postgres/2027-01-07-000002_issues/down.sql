DO $$ BEGIN
    DROP TABLE recipients;
    DROP TABLE interventions;
    DROP TABLE issues;
END $$;
