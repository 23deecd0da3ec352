-- SQLite needs no table for this, because `backup` marks its file's header.
SELECT 1;
