#!/bin/sh
# Checks the syntax of the alerts, and runs their unit tests (tests/tools/alerts.test.yaml).

set -eu

promtool=$(sh tests/tools/need-promtool.sh)
"$promtool" check rules deploy/monitoring/alerts.yaml
"$promtool" test rules tests/tools/alerts.test.yaml
