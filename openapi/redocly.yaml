# Settings of `make test-contract`. Everything that Redocly recommends, except one rule:
extends: [recommended]
rules:
  # /healthz, /readyz and /openapi.json need no key and take no input; no 4xx is theirs.
  operation-4xx-response: off
