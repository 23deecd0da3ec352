-- Only SQLite needs this change: everybody waits for its one writer.

SELECT 1;
