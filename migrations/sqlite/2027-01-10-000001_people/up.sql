-- The people who may sign in at a tenant's desk through the identity provider.

CREATE TABLE people (
    tenant_id TEXT NOT NULL,
    -- The client id under which the person acts.
    name      TEXT NOT NULL,
    -- viewer or operator.
    role      TEXT NOT NULL,
    issuer    TEXT NOT NULL,
    -- The address to which access was granted, in lower case. NULL if it was granted by subject.
    email     TEXT,
    -- The provider's id of the person. After a grant by address, NULL until the first sign-in.
    subject   TEXT,
    -- The row of api_keys that the person's sessions use. Nobody holds that key.
    key_hash  TEXT NOT NULL,
    PRIMARY KEY (tenant_id, name),
    UNIQUE (tenant_id, issuer, email),
    UNIQUE (tenant_id, issuer, subject)
);
