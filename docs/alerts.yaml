# Alerts for Prometheus. Name this file in `rule_files` of prometheus.yml. Each alert says what it means and what to do;
# docs/running.md tells more. The times suit a shop with some orders an hour: change them to yours.
#
# Figures of the database are the same in every process of the service, so that an alert takes their max. What a process counts
# for itself is summed.
groups:
  - name: orders
    rules:
      - alert: OrdersConnectionRests
        # Only a message closes a circuit breaker. With none that waits, the other side may be back long since. Refunds go by the ERP's.
        expr: >-
          time() - max by (tenant, destination, why) (orders_connection_resting_since_timestamp_seconds) > 300
          and on (tenant, destination) (
            orders_messages_waiting{destination!="erp.refund"}
            or label_replace(orders_messages_waiting{destination="erp.refund"}, "destination", "erp", "", "")
          ) > 0
        labels:
          severity: critical
        annotations:
          summary: "Nothing reaches the {{ $labels.destination }} of {{ $labels.tenant }}: {{ $labels.why }}"
          description: >-
            The service pauses and tries again by itself; orders are taken and wait. Run `order-service erp check --tenant
            {{ $labels.tenant }}` (or `mail check`): it says what is wrong. `misconfigured` is for you: the key, the address or the
            certificate. For anything else ask the people who run the other side.

      - alert: OrdersShopFault
        expr: time() - max by (tenant, channel, way) (orders_shop_fault_since_timestamp_seconds) > 900
        labels:
          severity: critical
        annotations:
          summary: "Orders of {{ $labels.channel }} may stay away: {{ $labels.way }}"
          description: >-
            The shop's webhooks bring nothing (`webhook`), or the shop does not answer what has changed (`catch_up`). `GET /v1/connections`
            and `order-service shop check --tenant {{ $labels.tenant }} --channel {{ $labels.channel }}` say why, and what to do.

      - alert: OrdersNeedAPerson
        expr: max by (tenant) (orders_stuck - orders_stuck_refunds or orders_stuck) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.tenant }}: {{ $value }} orders, payments or mails wait for a decision"
          description: >-
            Nothing here goes on by itself. `GET /v1/stuck` lists them with the reason. Mend the cause first, such as an unknown SKU,
            then retry or resolve each; docs/erp.md, "Manual resolution", says when a retry is safe.

      - alert: OrdersRefundsWait
        expr: max by (tenant) (orders_stuck_refunds) > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.tenant }}: {{ $value }} refunds wait for a decision"
          description: >-
            The customers have their money, and the ERP lacks the credit notes. `GET /v1/stuck` lists them with the reason.

      - alert: OrdersWaitTooLong
        expr: time() - min by (tenant, destination) (orders_messages_oldest_timestamp_seconds) > 1800
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.tenant }}: a message to the {{ $labels.destination }} waits for {{ $value | humanizeDuration }}"
          description: >-
            Customers have ordered, and the other side does not know it. Look at `GET /v1/connections`: `resting` says why,
            `missing` wants an `erp set`. If all are `working`, see that a relay runs (ORDERS_RELAY, or `order-service relay`) and
            what its log says.

      - alert: OrdersErpNotPolled
        expr: time() - max by (tenant) (orders_erp_polled_timestamp_seconds) > 1800
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.tenant }}: shipments have not come back from the ERP for {{ $value | humanizeDuration }}"
          description: >-
            Customers do not hear of their parcels. `order-service erp check --tenant {{ $labels.tenant }}` says why, such as a missing
            right. If it finds no fault, the ERP's clock is behind. Nothing is lost: the next poll that works goes on where the last one ended.

      - alert: OrdersChannelSilent
        expr: time() - max by (tenant, channel) (orders_channel_last_order_timestamp_seconds) > 86400
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.tenant }}: no order from the channel '{{ $labels.channel }}' for {{ $value | humanizeDuration }}"
          description: >-
            Either nobody buys there, or its orders do not get here. Place a test order in the shop. If none arrives, look at the
            log of the shop's connector for answers such as 401 and 400. Silence the alert for a channel that was closed.

      - alert: OrdersFaults
        expr: sum by (route) (rate(orders_http_requests_total{status=~"5.."}[5m])) > 0.02
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.route }} fails"
          description: >-
            Shops get 5xx and try again with the same key; nothing is lost while they do. The log lines of `order_service::fault`
            say what failed. 503 without such a line: the database is away or too slow, see OrdersPoolExhausted.

      - alert: OrdersPoolExhausted
        expr: max by (instance) (orders_pool_connections{state="in_use"} / ignoring (state) orders_pool_connections{state="max"}) >= 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Every database connection of {{ $labels.instance }} is in use"
          description: >-
            Requests queue, and get a 503 after ORDERS_POOL_TIMEOUT. Look for slow statements and locks in the database first
            (pg_stat_activity). Raise ORDERS_POOL_SIZE only if the database has time to spare.

      - alert: OrdersRetriedTooLate
        expr: >-
          sum(increase(orders_commands_total{outcome="expired"}[1h])) > 0
          or sum(increase(orders_replay_window_used_ratio_count[1h])) - sum(increase(orders_replay_window_used_ratio_bucket{le="0.75"}[1h])) > 0
        labels:
          severity: warning
        annotations:
          summary: "A client repeats its commands near or past the end of the replay window"
          description: >-
            Past it, the client does not get its answer any more, but a 409 IdempotencyKeyExpired with links. The access log names the
            client. Let it give up earlier, or raise ORDERS_REPLAY_WINDOW.

      - alert: OrdersCleanerBehind
        expr: time() - min(orders_cleaner_oldest_due_timestamp_seconds) > 21600
        labels:
          severity: warning
        annotations:
          summary: "The cleaner is behind by {{ $value | humanizeDuration }}"
          description: >-
            No client notices; the database grows. See that ORDERS_CLEANER_INTERVAL is not `off` everywhere, and look for warnings of
            `order_service::retention`. If the clock is right, `order-service retention run --force` cleans at once.

      - alert: OrdersBlind
        expr: absent(orders_figures_read_timestamp_seconds) or time() - max(orders_figures_read_timestamp_seconds) > 600
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Nobody watches: the figures of the database are missing or old"
          description: >-
            No process of the service is scraped, or none can read the database. Ask `/readyz`, and see that Prometheus reaches
            ORDERS_METRICS_BIND. Until this is mended the other alerts say nothing.
