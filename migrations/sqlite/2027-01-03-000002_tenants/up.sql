-- Tenants, their clients, and how a request proves who has sent it.

CREATE TABLE tenants (
    tenant_id  TEXT NOT NULL,
    created_at TIMESTAMP NOT NULL DEFAULT (strftime('%Y-%m-%d %H:%M:%f', 'now')),
    PRIMARY KEY (tenant_id)
);

CREATE TABLE clients (
    tenant_id  TEXT NOT NULL,
    client_id  TEXT NOT NULL,
    created_at TIMESTAMP NOT NULL DEFAULT (strftime('%Y-%m-%d %H:%M:%f', 'now')),
    PRIMARY KEY (tenant_id, client_id),
    FOREIGN KEY (tenant_id) REFERENCES tenants (tenant_id)
);

-- An API key is stored only as a hash. It is looked up before the tenant is known, so the primary
-- key does not begin with tenant_id.
CREATE TABLE api_keys (
    key_hash     TEXT NOT NULL,
    key_id       TEXT NOT NULL,
    tenant_id    TEXT NOT NULL,
    client_id    TEXT NOT NULL,
    scopes       TEXT NOT NULL,
    created_at   TIMESTAMP NOT NULL DEFAULT (strftime('%Y-%m-%d %H:%M:%f', 'now')),
    -- When the key was revoked, or when it is going to expire.
    revoked_at   TIMESTAMP,
    -- The time of its last use, to about a minute. SQLite does not enforce the declared type.
    last_used_on DATE,
    -- A revocation holds even if the clock is set back.
    is_revoked   BOOLEAN NOT NULL DEFAULT FALSE,
    PRIMARY KEY (key_hash),
    FOREIGN KEY (tenant_id, client_id) REFERENCES clients (tenant_id, client_id)
);

-- A session is looked up by the hash of its cookie. The row grants nothing by itself, because its
-- API key is checked on every request.
CREATE TABLE desk_sessions (
    token_hash TEXT NOT NULL,
    key_hash   TEXT NOT NULL,
    expires_at TIMESTAMP NOT NULL,
    PRIMARY KEY (token_hash),
    FOREIGN KEY (key_hash) REFERENCES api_keys (key_hash) ON DELETE CASCADE
);

CREATE INDEX desk_sessions_by_end ON desk_sessions (expires_at);
