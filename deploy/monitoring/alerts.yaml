# Prometheus alerts. Add this file to `rule_files` in prometheus.yml. The `runbook` annotation is the
# command that prints how to respond. The thresholds suit a shop with a few orders an hour; adjust
# as needed.
#
# Page on `critical`, and route `warning` to a ticket queue or chat. Only outages are critical: the
# service is down or orders aren't getting through. An operator's issues can wait until morning.
#
# Metrics read from the database are the same in every process, so alerts take their maximum.
# Per-process counters are summed.
groups:
  - name: orders
    rules:
      - alert: OrdersCircuitOpen
        # Only a delivery closes a circuit breaker, so with an empty queue the destination may have
        # recovered long ago. Refunds share the ERP's breaker.
        expr: >-
          time() - max by (tenant, destination, why) (orders_connection_circuit_open_since_timestamp_seconds) > 300
          and on (tenant, destination) (
            orders_messages_waiting{destination!="erp.refund"}
            or label_replace(orders_messages_waiting{destination="erp.refund"}, "destination", "erp", "", "")
          ) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.tenant }}: the circuit breaker for {{ $labels.destination }} is open ({{ $labels.why }})"
          description: >-
            Orders are stored safely, and delivery is retried automatically. To see the cause, run
            `order-service erp check --tenant {{ $labels.tenant }}` (or `mail check`). If it's
            `misconfigured`, fix the key, URL or certificate. Otherwise, contact whoever runs the
            destination.
          runbook: order-service docs runbook.md#orderscircuitopen

      - alert: OrdersShopError
        expr: time() - max by (tenant, channel, way) (orders_shop_error_since_timestamp_seconds) > 900
        labels:
          severity: critical
        annotations:
          summary: "Orders from {{ $labels.channel }} may be missing ({{ $labels.way }})"
          description: >-
            The shop's webhooks (`webhook`) or polls (`poll`) are failing. To see the cause, run
            `order-service shop check --tenant {{ $labels.tenant }} --channel {{ $labels.channel }}`
            or call `GET /v1/connections`.
          runbook: order-service docs runbook.md#ordersshoperror

      - alert: OrdersDeadLetters
        expr: max by (tenant) (orders_issues_dead_letters) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.tenant }}: {{ $value }} messages were rejected or are no longer being retried"
          description: >-
            Later messages for the same orders are blocked too. Run `order-service status --tenant
            {{ $labels.tenant }}` to see the cause. After fixing it, retry or resolve each message
            at the desk.
          runbook: order-service docs runbook.md#ordersdeadletters

      - alert: OrdersEventsFail
        expr: max by (tenant) (orders_issues_failing_events) > 0
        for: 15m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.tenant }}: {{ $value }} shop events can't be processed"
          description: >-
            The affected orders aren't reaching the ERP. The events are stored and retried
            automatically. Run `order-service status`. If it shows `shop_key_revoked`, run `shop
            change --renew-key`. If it shows `internal_error`, check the log.
          runbook: order-service docs runbook.md#orderseventsfail

      - alert: OrdersIssuesOpen
        expr: max by (tenant) (orders_issues - orders_issues_refunds - orders_issues_differences or orders_issues) > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.tenant }}: {{ $value }} issues need an operator's attention"
          description: >-
            Issues have been open for an hour. The desk explains how to resolve each one. To notify
            staff of new issues, run `order-service notify add`.
          runbook: order-service docs runbook.md#ordersissuesopen

      - alert: OrdersRefundsWait
        expr: max by (tenant) (orders_issues_refunds) > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.tenant }}: {{ $value }} refunds need attention"
          description: >-
            Customers have been refunded, but the ERP doesn't have the credit notes. Call `GET
            /v1/issues` to see the affected refunds and the reason for each.
          runbook: order-service docs runbook.md#ordersrefundswait

      - alert: OrdersBooksDiffer
        expr: max by (tenant) (orders_issues_differences) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.tenant }}: {{ $value }} orders differ from the ERP"
          description: >-
            The invoices, goods or payments in the ERP don't match the shop's. The desk shows both
            sides and explains what to do. Correct each difference or accept it with a reason.
          runbook: order-service docs runbook.md#ordersbooksdiffer

      - alert: OrdersWaitTooLong
        expr: time() - min by (tenant, destination) (orders_messages_oldest_timestamp_seconds) > 1800
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.tenant }}: a message to {{ $labels.destination }} has been queued for {{ $value | humanizeDuration }}"
          description: >-
            The connection is missing, paused or failing, or no relay is running. Run `order-service
            status --tenant {{ $labels.tenant }}` to find out which. Silence this alert during a
            planned pause.
          runbook: order-service docs runbook.md#orderswaittoolong

      - alert: OrdersErpNotPolled
        expr: time() - max by (tenant) (orders_erp_polled_timestamp_seconds) > 1800
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.tenant }}: the ERP has not been polled for shipments for {{ $value | humanizeDuration }}"
          description: >-
            Customers aren't being notified of shipments. Run `order-service erp check --tenant
            {{ $labels.tenant }}` to see the cause, such as a missing permission. If that succeeds,
            the ERP's clock is behind. Nothing is lost, because polling resumes where it left off.
          runbook: order-service docs runbook.md#orderserpnotpolled

      - alert: OrdersChecksBehind
        expr: time() - max by (tenant) (orders_checks_oldest_due_timestamp_seconds) > 1800
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.tenant }}: order reconciliation is {{ $value | humanizeDuration }} behind"
          description: >-
            Shipments and differences are found late. Either no relay is running, or the ERP's
            lookups fail or can't keep up. Run `order-service status --tenant {{ $labels.tenant }}`.
          runbook: order-service docs runbook.md#orderschecksbehind

      - alert: OrdersStockStale
        expr: time() - max by (tenant, channel) (orders_stock_synced_timestamp_seconds) > 1800
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.tenant }}: stock for '{{ $labels.channel }}' hasn't been synced for {{ $value | humanizeDuration }}"
          description: >-
            The shop still deducts its own sales, but it's missing incoming goods and sales from
            other channels. Run `order-service stock status` to see the cause. If it shows no error,
            check that a relay is running.
          runbook: order-service docs runbook.md#ordersstockstale

      - alert: OrdersChannelSilent
        # tests/tools/smoke.sh sends only one order.
        expr: time() - max by (tenant, channel) (orders_channel_last_order_timestamp_seconds{tenant!="smoke-test"}) > 86400
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.tenant }}: no orders from '{{ $labels.channel }}' for {{ $value | humanizeDuration }}"
          description: >-
            Either the shop has had no orders or they aren't arriving. Place a test order. If it
            doesn't arrive, check the shop's log for 400 and 401 responses. If the shop has closed,
            run `order-service shop remove` or silence this alert.
          runbook: order-service docs runbook.md#orderschannelsilent

      - alert: OrdersErrors
        expr: sum by (route) (rate(orders_http_requests_total{status=~"5.."}[5m])) > 0.02
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.route }} is returning 5xx"
          description: >-
            Check the log for errors. A 503 without a logged error means that the database is slow
            or unreachable; see OrdersPoolExhausted. Nothing is lost as long as clients retry with
            the same idempotency key.
          runbook: order-service docs runbook.md#orderserrors

      - alert: OrdersDatabaseUnwritable
        expr: orders_database_writable == 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} can't write to the database"
          description: >-
            Orders aren't accepted or delivered. Run `order-service status` to see the cause, and
            check the database's free disk space. After a full disk, this alert takes ten minutes
            to clear.
          runbook: order-service docs runbook.md#ordersdatabaseunwritable

      - alert: OrdersPoolExhausted
        # A separate relay has one connection, which it keeps busy while it works.
        expr: >-
          max by (instance) (orders_pool_connections{state="in_use"} / ignoring (state) orders_pool_connections{state="max"}) >= 1
          and on (instance) orders_process_roles{role="api"}
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has no free database connections"
          description: >-
            Requests are queuing and get a 503 after ORDERS_POOL_TIMEOUT. Check pg_stat_activity for
            slow queries and locks first. Increase ORDERS_POOL_SIZE only if the database has spare
            capacity.
          runbook: order-service docs runbook.md#orderspoolexhausted

      - alert: OrdersRetriedTooLate
        expr: >-
          sum(increase(orders_commands_total{outcome="expired"}[1h])) > 0
          or sum(increase(orders_response_ttl_used_ratio_count[1h])) - sum(increase(orders_response_ttl_used_ratio_bucket{le="0.75"}[1h])) > 0
        labels:
          severity: warning
        annotations:
          summary: "A client is retrying near or after the end of the response TTL"
          description: >-
            Once the TTL has passed, a retry gets 409 IdempotencyKeyExpired instead of the stored
            response. Find the client in the access log, then shorten its retry period or increase
            ORDERS_RESPONSE_TTL.
          runbook: order-service docs runbook.md#ordersretriedtoolate

      - alert: OrdersCleanerBehind
        expr: time() - min(orders_cleaner_oldest_due_timestamp_seconds) > 21600
        labels:
          severity: warning
        annotations:
          summary: "The retention job is behind by {{ $value | humanizeDuration }}"
          description: >-
            Clients aren't affected, but the database keeps growing. Make sure that at least one
            process has ORDERS_CLEANER_INTERVAL enabled, and look for warnings from
            `order_service::retention`. If the clock is correct, run `order-service retention run
            --force`.
          runbook: order-service docs runbook.md#orderscleanerbehind

      - alert: OrdersProcessMissing
        # `up` won't work here, because a deleted pod is no longer a scrape target.
        expr: absent(orders_process_roles{role="api"}) or absent(orders_process_roles{role="relay"})
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "No process has the role '{{ $labels.role }}'"
          description: >-
            Orders can't be accepted without an `api` process or delivered without a `relay`
            process. Start `order-service serve` or `order-service relay`. If it's already running,
            check that Prometheus scrapes its ORDERS_METRICS_BIND address.
          runbook: order-service docs runbook.md#ordersprocessmissing

      - alert: OrdersProcessDown
        # Recognises the service's targets by their past metrics, so the job may have any name.
        expr: up == 0 and ignoring (role) max_over_time(orders_process_roles[7d])
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} isn't responding"
          description: >-
            Other processes are doing its work unless OrdersProcessMissing is also firing. Check its
            log and restart it, or remove it from the scrape targets.
          runbook: order-service docs runbook.md#ordersprocessdown

      - alert: OrdersNotReady
        # Requires a blackbox exporter that probes /readyz. For the Debian setup, run
        # `order-service docs deployment.md#7-alerts`.
        expr: probe_success{job="order-service-readyz"} == 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} is failing"
          description: >-
            The service can't accept orders. Request that URL to see why, then run `order-service
            status` and check the log.
          runbook: order-service docs runbook.md#ordersnotready

      - alert: OrdersBackupFailed
        # The first condition needs the node exporter (Debian). The others need kube-state-metrics,
        # which reports no time of success until there has been one.
        expr: >-
          node_systemd_unit_state{name="order-service-backup.service",state="failed"} == 1
          or time() - kube_cronjob_status_last_successful_time{cronjob="order-service-backup"} > 30 * 3600
          or (time() - kube_cronjob_created{cronjob="order-service-backup"} > 30 * 3600
          unless on (namespace, cronjob) kube_cronjob_status_last_successful_time)
        labels:
          severity: warning
        annotations:
          summary: "The nightly backup has failed"
          description: >-
            A restore would lose everything since the last successful backup. Check `journalctl -u
            order-service-backup` or the Kubernetes Job's log, fix the cause and run the backup
            again.
          runbook: order-service docs runbook.md#ordersbackupfailed

      - alert: OrdersBlind
        expr: absent(orders_figures_read_timestamp_seconds) or time() - max(orders_figures_read_timestamp_seconds) > 600
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The database metrics are missing or stale"
          description: >-
            Most other alerts can't fire until this is fixed. Either no process is being scraped or
            none can read the database. Check `/readyz`, and make sure that Prometheus can reach
            ORDERS_METRICS_BIND.
          runbook: order-service docs runbook.md#ordersblind
