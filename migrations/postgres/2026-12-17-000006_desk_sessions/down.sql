-- Everybody is signed out of the desk.

DO $$ BEGIN
    DROP INDEX interventions_by_time;
    DROP INDEX orders_not_confirmed;
    DROP TABLE desk_sessions;
END $$;
