-- The later date does no harm to an older version.

SELECT 1;
