-- Only PostgreSQL needs this migration. SQLite plans with the fixed statistics of the baseline.

SELECT 1;
