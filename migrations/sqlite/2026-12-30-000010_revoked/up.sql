-- A revocation holds whatever a clock says; revoked_at alone may be a moment to come. The version before reads only that.
ALTER TABLE api_keys ADD COLUMN is_revoked BOOLEAN NOT NULL DEFAULT FALSE;
