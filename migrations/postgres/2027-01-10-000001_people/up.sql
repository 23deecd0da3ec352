-- The people who may sign in at a tenant's desk through the identity provider.

CREATE TABLE people (
    tenant_id TEXT COLLATE "C" NOT NULL,
    -- The client id under which the person acts.
    name      TEXT COLLATE "C" NOT NULL,
    -- viewer or operator.
    role      TEXT NOT NULL,
    issuer    TEXT COLLATE "C" NOT NULL,
    -- The address to which access was granted, in lower case. NULL if it was granted by subject.
    email     TEXT COLLATE "C",
    -- The provider's id of the person. After a grant by address, NULL until the first sign-in.
    subject   TEXT COLLATE "C",
    -- The row of api_keys that the person's sessions use. Nobody holds that key.
    key_hash  TEXT COLLATE "C" NOT NULL,
    PRIMARY KEY (tenant_id, name),
    UNIQUE (tenant_id, issuer, email),
    UNIQUE (tenant_id, issuer, subject)
);
