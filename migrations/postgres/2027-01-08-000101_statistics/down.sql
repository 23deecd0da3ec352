-- The settings go with their tables, which the earlier migrations drop next.

SELECT 1;
