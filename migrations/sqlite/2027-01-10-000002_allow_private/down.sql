ALTER TABLE recipients DROP COLUMN allow_private;
ALTER TABLE shops DROP COLUMN allow_private;
ALTER TABLE connections DROP COLUMN allow_private;
