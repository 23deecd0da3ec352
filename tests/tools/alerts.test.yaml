# Unit tests of deploy/monitoring/alerts.yaml: a healthy service, only warnings, undelivered
# messages, lost processes, and everything failing from time 0.
# Run by tests/tools/check-alerts.sh.
rule_files: [../../deploy/monitoring/alerts.yaml]
evaluation_interval: 1m

tests:
  - name: all is well
    interval: 1m
    input_series:
      - { series: 'orders_process_roles{instance="a",role="api"}', values: "1x1500" }
      - { series: 'orders_process_roles{instance="r",role="relay"}', values: "1x1500" }
      - { series: 'orders_pool_connections{instance="r",state="in_use"}', values: "1x1500" }
      - { series: 'orders_pool_connections{instance="r",state="max"}', values: "1x1500" }
      - { series: 'up{instance="another-program"}', values: "0x1500" }
      - { series: 'orders_figures_read_timestamp_seconds{instance="a"}', values: "0+60x1500" }
      - { series: 'orders_figures_read_timestamp_seconds{instance="b"}', values: "0x1500" }
      - { series: 'orders_issues{instance="a",tenant="acme"}', values: "0x1500" }
      - { series: 'orders_issues_differences{instance="a",tenant="acme"}', values: "0x1500" }
      - { series: 'orders_messages_oldest_timestamp_seconds{instance="a",tenant="acme",destination="erp"}', values: "0+60x1500" }
      - { series: 'orders_channel_last_order_timestamp_seconds{instance="a",tenant="acme",channel="web"}', values: "0+60x1500" }
      - { series: 'orders_channel_last_order_timestamp_seconds{instance="a",tenant="smoke-test"}', values: "0x1500" }
      - { series: 'orders_erp_polled_timestamp_seconds{instance="a",tenant="acme"}', values: "0+60x1500" }
      - { series: 'orders_checks_oldest_due_timestamp_seconds{instance="a",tenant="acme"}', values: "0+60x1500" }
      - { series: 'orders_stock_synced_timestamp_seconds{instance="a",tenant="acme",channel="web"}', values: "0+60x1500" }
      - { series: 'orders_cleaner_oldest_due_timestamp_seconds{instance="a"}', values: "600000x1500" }
      - { series: 'orders_http_requests_total{instance="a",method="POST",route="/v1/orders",status="201"}', values: "0+60x1500" }
      - { series: 'orders_pool_connections{instance="a",state="in_use"}', values: "7x1500" }
      - { series: 'orders_pool_connections{instance="a",state="max"}', values: "8x1500" }
      - { series: 'orders_response_ttl_used_ratio_bucket{instance="a",le="0.75"}', values: "0+1x1500" }
      - { series: 'orders_response_ttl_used_ratio_count{instance="a"}', values: "0+1x1500" }
    promql_expr_test:
      - { expr: ALERTS, eval_time: 20m, exp_samples: [] }
      - { expr: ALERTS, eval_time: 25h, exp_samples: [] }

  - name: a clerk's questions, refunds and differences wake nobody up
    interval: 1m
    input_series:
      - { series: 'orders_process_roles{instance="a",role="api"}', values: "1x1500" }
      - { series: 'orders_process_roles{instance="a",role="relay"}', values: "1x1500" }
      - { series: 'orders_figures_read_timestamp_seconds{instance="a"}', values: "0+60x1500" }
      - { series: 'orders_issues{instance="a",tenant="acme"}', values: "4x1500" }
      - { series: 'orders_issues_dead_letters{instance="a",tenant="acme"}', values: "0x1500" }
      - { series: 'orders_issues_failing_events{instance="a",tenant="acme"}', values: "0x1500" }
      - { series: 'orders_issues_differences{instance="a",tenant="acme"}', values: "1x1500" }
      - { series: 'orders_issues_refunds{instance="a",tenant="acme"}', values: "2x1500" }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 10m, exp_samples: [] }
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 24h
        exp_samples:
          - { labels: '{alertname="OrdersBooksDiffer",severity="warning"}', value: 1 }
          - { labels: '{alertname="OrdersIssuesOpen",severity="warning"}', value: 1 }
          - { labels: '{alertname="OrdersRefundsWait",severity="warning"}', value: 1 }

  - name: a dead letter, a failing event and a stopped queue each wake somebody up
    interval: 1m
    input_series:
      - { series: 'orders_process_roles{instance="a",role="api"}', values: "1x60" }
      - { series: 'orders_process_roles{instance="a",role="relay"}', values: "1x60" }
      - { series: 'orders_figures_read_timestamp_seconds{instance="a"}', values: "0+60x60" }
      - { series: 'orders_issues_dead_letters{instance="a",tenant="acme"}', values: "1x60" }
      - { series: 'orders_issues_failing_events{instance="a",tenant="beta"}', values: "1x60" }
      - { series: 'orders_messages_oldest_timestamp_seconds{instance="a",tenant="gamma",destination="erp"}', values: "0x60" }
    promql_expr_test:
      - expr: count by (alertname, tenant) (ALERTS{alertstate="firing",severity="critical"})
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="OrdersDeadLetters",tenant="acme"}', value: 1 }
      - expr: count by (alertname, tenant) (ALERTS{alertstate="firing",severity="critical"})
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="OrdersDeadLetters",tenant="acme"}', value: 1 }
          - { labels: '{alertname="OrdersEventsFail",tenant="beta"}', value: 1 }
          - { labels: '{alertname="OrdersWaitTooLong",tenant="gamma"}', value: 1 }
    alert_rule_test:
      - alertname: OrdersEventsFail
        eval_time: 40m
        exp_alerts:
          - exp_labels: { severity: critical, tenant: beta }
            exp_annotations:
              summary: "beta: 1 shop events can't be processed"
              description: >-
                The affected orders aren't reaching the ERP. The events are stored and retried
                automatically. Run `order-service status`. If it shows `shop_key_revoked`, run `shop
                change --renew-key`. If it shows `internal_error`, check the log.
              runbook: order-service docs runbook.md#orderseventsfail

  - name: an unwritable database wakes somebody up without any traffic, but one failed probe doesn't
    interval: 1m
    input_series:
      - { series: 'orders_process_roles{instance="a",role="api"}', values: "1x60" }
      - { series: 'orders_process_roles{instance="a",role="relay"}', values: "1x60" }
      - { series: 'orders_figures_read_timestamp_seconds{instance="a"}', values: "0+60x60" }
      - { series: 'orders_database_writable{instance="a"}', values: "1x8 0 1x9 0x40" }
    promql_expr_test:
      - { expr: 'max_over_time(ALERTS{alertstate="firing"}[20m])', eval_time: 20m, exp_samples: [] }
      - expr: count by (alertname) (ALERTS{alertstate="firing",severity="critical"})
        eval_time: 26m
        exp_samples:
          - { labels: '{alertname="OrdersDatabaseUnwritable"}', value: 1 }

  - name: one relay crashes, and later the other is no longer a target
    interval: 1m
    input_series:
      - { series: 'orders_figures_read_timestamp_seconds{instance="a"}', values: "0+60x60" }
      - { series: 'orders_process_roles{instance="a",role="api"}', values: "1x60" }
      - { series: 'orders_process_roles{instance="r",role="relay"}', values: "1x9 stale" }
      - { series: 'up{instance="r"}', values: "1x9 0x50" }
      - { series: 'orders_process_roles{instance="s",role="relay"}', values: "1x29 stale" }
      - { series: 'up{instance="s"}', values: "1x29 stale" }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 12m, exp_samples: [] }
      - expr: count by (alertname, instance, role) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="OrdersProcessDown",instance="r"}', value: 1 }
      - expr: count by (alertname, instance, role) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="OrdersProcessDown",instance="r"}', value: 1 }
          - { labels: '{alertname="OrdersProcessMissing",role="relay"}', value: 1 }

  - name: a backup fails on Debian and in Kubernetes, and /readyz fails briefly and then for good
    interval: 1m
    input_series:
      - { series: 'node_systemd_unit_state{name="order-service-backup.service",state="failed"}', values: "0x59 1x59 0x1800" }
      - { series: 'node_systemd_unit_state{name="order-service-backup.service",state="inactive"}', values: "1x59 0x59 1x1800" }
      - { series: 'node_systemd_unit_state{name="another.service",state="failed"}', values: "1x1920" }
      - { series: 'kube_cronjob_status_last_successful_time{cronjob="order-service-backup"}', values: "0x1920" }
      - { series: 'probe_success{job="order-service-readyz"}', values: "1x9 0x2 1x46 0x59 1x1800" }
      - { series: 'probe_success{job="another"}', values: "0x1920" }
    promql_expr_test:
      - expr: &backup_and_readiness count by (alertname, name, cronjob) (ALERTS{alertstate="firing",alertname=~"OrdersBackupFailed|OrdersNotReady"})
        eval_time: 12m
        exp_samples: []
      - expr: *backup_and_readiness
        eval_time: 70m
        exp_samples:
          - { labels: '{alertname="OrdersBackupFailed",name="order-service-backup.service"}', value: 1 }
          - { labels: '{alertname="OrdersNotReady"}', value: 1 }
      - { expr: *backup_and_readiness, eval_time: 25h, exp_samples: [] }
      - expr: *backup_and_readiness
        eval_time: 31h
        exp_samples:
          - { labels: '{alertname="OrdersBackupFailed",cronjob="order-service-backup"}', value: 1 }

  - name: a backup in Kubernetes has never succeeded
    interval: 1m
    input_series:
      - { series: 'kube_cronjob_created{cronjob="order-service-backup",namespace="never"}', values: "0x1920" }
      - { series: 'kube_cronjob_created{cronjob="order-service-backup",namespace="good"}', values: "0x1920" }
      - { series: 'kube_cronjob_status_last_successful_time{cronjob="order-service-backup",namespace="good"}', values: "0+60x1920" }
    promql_expr_test:
      - expr: &backup count by (namespace) (ALERTS{alertname="OrdersBackupFailed"})
        eval_time: 25h
        exp_samples: []
      - { expr: *backup, eval_time: 31h, exp_samples: [{ labels: '{namespace="never"}', value: 1 }] }

  - name: everything fails
    interval: 1m
    input_series:
      - { series: 'orders_process_roles{instance="a",role="api"}', values: "1x1500" }
      - { series: 'orders_process_roles{instance="a",role="relay"}', values: "1x1500" }
      - { series: 'orders_figures_read_timestamp_seconds{instance="a"}', values: "0x1500" }
      - { series: 'orders_connection_circuit_open_since_timestamp_seconds{instance="a",tenant="acme",destination="erp",why="misconfigured"}', values: "0x1500" }
      - { series: 'orders_messages_waiting{instance="a",tenant="acme",destination="erp"}', values: "1x1500" }
      - { series: 'orders_connection_circuit_open_since_timestamp_seconds{instance="a",tenant="beta",destination="erp",why="unavailable"}', values: "0x1500" }
      - { series: 'orders_messages_waiting{instance="a",tenant="beta",destination="erp.refund"}', values: "1x1500" }
      # Nothing waits for this one.
      - { series: 'orders_connection_circuit_open_since_timestamp_seconds{instance="a",tenant="acme",destination="mail",why="unavailable"}', values: "0x1500" }
      - { series: 'orders_shop_error_since_timestamp_seconds{instance="a",tenant="acme",channel="web",way="webhook"}', values: "0x1500" }
      - { series: 'orders_issues{instance="a",tenant="acme"}', values: "3x1500" }
      - { series: 'orders_messages_oldest_timestamp_seconds{instance="a",tenant="acme",destination="erp"}', values: "0x1500" }
      - { series: 'orders_channel_last_order_timestamp_seconds{instance="a",tenant="acme",channel="web"}', values: "0x1500" }
      - { series: 'orders_erp_polled_timestamp_seconds{instance="a",tenant="acme"}', values: "0x1500" }
      - { series: 'orders_checks_oldest_due_timestamp_seconds{instance="a",tenant="acme"}', values: "0x1500" }
      - { series: 'orders_stock_synced_timestamp_seconds{instance="a",tenant="acme",channel="web"}', values: "0x1500" }
      - { series: 'orders_cleaner_oldest_due_timestamp_seconds{instance="a"}', values: "0x1500" }
      - { series: 'orders_http_requests_total{instance="a",method="POST",route="/v1/orders",status="503"}', values: "0+60x1500" }
      - { series: 'orders_pool_connections{instance="a",state="in_use"}', values: "8x1500" }
      - { series: 'orders_pool_connections{instance="a",state="max"}', values: "8x1500" }
      - { series: 'orders_response_ttl_used_ratio_bucket{instance="a",le="0.75"}', values: "0x1500" }
      - { series: 'orders_response_ttl_used_ratio_count{instance="a"}', values: "0+1x1500" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="OrdersCircuitOpen"}', value: 2 }
          - { labels: '{alertname="OrdersErrors"}', value: 1 }
          - { labels: '{alertname="OrdersPoolExhausted"}', value: 1 }
          - { labels: '{alertname="OrdersRetriedTooLate"}', value: 1 }
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 25h
        exp_samples:
          - { labels: '{alertname="OrdersBlind"}', value: 1 }
          - { labels: '{alertname="OrdersChannelSilent"}', value: 1 }
          - { labels: '{alertname="OrdersCleanerBehind"}', value: 1 }
          - { labels: '{alertname="OrdersErpNotPolled"}', value: 1 }
          - { labels: '{alertname="OrdersChecksBehind"}', value: 1 }
          - { labels: '{alertname="OrdersCircuitOpen"}', value: 2 }
          - { labels: '{alertname="OrdersErrors"}', value: 1 }
          - { labels: '{alertname="OrdersIssuesOpen"}', value: 1 }
          - { labels: '{alertname="OrdersPoolExhausted"}', value: 1 }
          - { labels: '{alertname="OrdersRetriedTooLate"}', value: 1 }
          - { labels: '{alertname="OrdersShopError"}', value: 1 }
          - { labels: '{alertname="OrdersStockStale"}', value: 1 }
          - { labels: '{alertname="OrdersWaitTooLong"}', value: 1 }
