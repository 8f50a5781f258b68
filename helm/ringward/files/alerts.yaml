# Alerts and recording rules for Prometheus. docs/reference/alerts.md has a section on each alert, and tests/observability/ tests
# each rule. `namespace` is set in Kubernetes; elsewhere it is empty, and `job` names the cluster.
#
# severity: critical pages somebody, because callers are affected or soon will be; warning can wait for the working day; info
# explains other alerts.
groups:
  # Each kind of call has its own alert, because many good checks would hide failing writes in a share of all calls.
  # Invalid calls are in no numerator and no denominator, so a caller's bad requests neither raise nor hide an alert.
  # `for` is longer than the window of two minutes, so a short fault, such as a failover, raises nothing.
  - name: ringward-calls
    rules:
      # Has no sample while there are no calls, so `last_over_time` returns the share of the newest calls.
      - record: namespace_job_kind:ringward_calls_failed:ratio_rate2m
        expr: |
          sum by (namespace, job, kind) (rate(ringward_call_outcomes_total{outcome="failed"}[2m]))
          /
          (sum by (namespace, job, kind) (rate(ringward_call_outcomes_total{outcome=~"ok|failed"}[2m])) > 0)

      # The second condition is for rare writes: the newest one failed, and none has succeeded since.
      - alert: RingwardWritesFailing
        expr: |
          namespace_job_kind:ringward_calls_failed:ratio_rate2m{kind="write"} > 0.01
          or
          last_over_time(namespace_job_kind:ringward_calls_failed:ratio_rate2m{kind="write"}[1h]) == 1
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: Writes to Ringward fail, so access may not be granted or revoked
          description: "{{ $value | humanizePercentage }} of the latest writes to {{ $labels.job }} {{ $labels.namespace }} failed."
          runbook_url: docs/reference/alerts.md#ringwardwritesfailing

      # The second condition is for rare checks. Unlike a failed write, a single failed check leaves nothing to repair.
      - alert: RingwardChecksFailing
        expr: |
          namespace_job_kind:ringward_calls_failed:ratio_rate2m{kind="check"} > 0.01
          or
          last_over_time(namespace_job_kind:ringward_calls_failed:ratio_rate2m{kind="check"}[15m]) == 1
          and sum by (namespace, job, kind) (increase(ringward_call_outcomes_total{kind="check", outcome="failed"}[1h])) > 2.5
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: Ringward's checks fail, or take so long that their callers give up
          description: "{{ $value | humanizePercentage }} of the latest checks, lookups and list filters of {{ $labels.job }} {{ $labels.namespace }} failed."
          runbook_url: docs/reference/alerts.md#ringwardchecksfailing

      - alert: RingwardOtherCallsFailing
        expr: |
          namespace_job_kind:ringward_calls_failed:ratio_rate2m{kind="other"} > 0.01
          or
          last_over_time(namespace_job_kind:ringward_calls_failed:ratio_rate2m{kind="other"}[15m]) == 1
          and sum by (namespace, job, kind) (increase(ringward_call_outcomes_total{kind="other", outcome="failed"}[1h])) > 2.5
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Calls to Ringward other than checks and writes fail
          description: "{{ $value | humanizePercentage }} of the latest other calls to {{ $labels.job }} {{ $labels.namespace }}, such as reads of data and schemas, failed."
          runbook_url: docs/reference/alerts.md#ringwardothercallsfailing

      # RingwardOverloaded and RingwardRateLimited compare with all calls, and so miss the refusal of a rare kind.
      - alert: RingwardCallsRefused
        expr: |
          sum by (namespace, job, kind) (rate(ringward_call_outcomes_total{outcome="refused"}[2m]))
          /
          sum by (namespace, job, kind) (rate(ringward_call_outcomes_total{outcome!="invalid"}[2m])) > 0.05
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Ringward refuses many calls of one kind
          description: "{{ $labels.job }} {{ $labels.namespace }} refuses {{ $value | humanizePercentage }} of the calls of the kind {{ $labels.kind }}, because of overload or a limit."
          runbook_url: docs/reference/alerts.md#ringwardcallsrefused

  # Records for each step of 15 s whether a node was ready, and how many calls ended. The next group adds the steps up.
  # `rate` would miss what a node counted before its first scrape, and could not leave out the calls of an outage.
  - name: ringward-availability-steps
    interval: 15s
    rules:
      # The job may have other programs' targets too. This remembers which are nodes, for as long as their scrapes fail.
      - record: namespace_job_instance:ringward_node:group
        expr: |
          group by (namespace, job, instance) (ringward_ready)
          or
          group by (namespace, job, instance) (up == 0) and last_over_time(namespace_job_instance:ringward_node:group[1d])

      # Begins when a node is first ready, so an installation is no outage. It ends a day after the last node's target is
      # removed, unless all other targets are down: those may be new nodes that never start.
      # After downtime of Prometheus itself, it resumes with the first scrape.
      - record: namespace_job:ringward_ready:max
        expr: |
          max by (namespace, job) (ringward_ready) == 1
          or
          0 * (namespace_job:ringward_ready:max or group by (namespace, job) (up) and last_over_time(namespace_job:ringward_ready:max[1d]))
          and on (namespace, job) (last_over_time(namespace_job_instance:ringward_node:group[1d]) or max by (namespace, job) (up) == 0)

      - record: namespace_job_instance_outcome:ringward_calls:total
        expr: sum by (namespace, job, instance, outcome) (ringward_call_outcomes_total{outcome=~"ok|failed"})

      # Three cases: a node that has restarted, one that was seen before, and a new one. The first and the last count from zero.
      # A long-running node that is seen for the first time does not, since its failures may be weeks old.
      - record: namespace_job_outcome:ringward_calls:delta
        expr: |
          sum by (namespace, job, outcome) (
            namespace_job_instance_outcome:ringward_calls:total
            and on (namespace, job, instance) idelta(namespace_job_instance_outcome:ringward_calls:total[1h]) < 0
            or
            idelta(namespace_job_instance_outcome:ringward_calls:total[1h]) and namespace_job_instance_outcome:ringward_calls:total
            or
            namespace_job_instance_outcome:ringward_calls:total
            and on (namespace, job, instance) time() - process_start_time_seconds < 3600
          )
      - record: namespace_job:ringward_calls:delta
        expr: sum by (namespace, job) (namespace_job_outcome:ringward_calls:delta) or 0 * namespace_job:ringward_ready:max
      - record: namespace_job:ringward_failures:delta
        expr: sum by (namespace, job) (namespace_job_outcome:ringward_calls:delta{outcome="failed"}) or 0 * namespace_job:ringward_ready:max

      # The first step after an outage is left out too, since it brings the outage's last failures.
      - record: namespace_job:ringward_calls_while_ready:delta
        expr: |
          namespace_job:ringward_calls:delta * namespace_job:ringward_ready:max unless idelta(namespace_job:ringward_ready:max[1h]) > 0
          or 0 * namespace_job:ringward_ready:max
      - record: namespace_job:ringward_failures_while_ready:delta
        expr: namespace_job:ringward_failures:delta * (namespace_job:ringward_calls_while_ready:delta > bool 0)

  # Availability objective: 99.9 % over 30 days. Alerts fire by the burn rate of the other 0.1 %, over a long window and a short
  # one, which ends them soon after the trouble. Source: The Site Reliability Workbook, chapter 5.
  #
  # Each window takes the larger of two shares (`a > b or b`), so no outage counts twice:
  #   a: all the time without a ready node, and of the remaining time the share of its calls that failed;
  #   b: the share of all calls that failed, which is larger if an outage hits the busiest time and calls still arrive.
  # Windows of days are expensive, so they are evaluated once a minute.
  - name: ringward-availability
    interval: 1m
    rules:
      - record: namespace_job:ringward_requests_failed:ratio_rate5m
        expr: |
          1 - avg_over_time(namespace_job:ringward_ready:max[5m])
          * (1 - sum_over_time(namespace_job:ringward_failures_while_ready:delta[5m]) / clamp_min(sum_over_time(namespace_job:ringward_calls_while_ready:delta[5m]), 1))
          > sum_over_time(namespace_job:ringward_failures:delta[5m]) / clamp_min(sum_over_time(namespace_job:ringward_calls:delta[5m]), 1)
          or sum_over_time(namespace_job:ringward_failures:delta[5m]) / clamp_min(sum_over_time(namespace_job:ringward_calls:delta[5m]), 1)
      - record: namespace_job:ringward_requests_failed:ratio_rate30m
        expr: |
          1 - avg_over_time(namespace_job:ringward_ready:max[30m])
          * (1 - sum_over_time(namespace_job:ringward_failures_while_ready:delta[30m]) / clamp_min(sum_over_time(namespace_job:ringward_calls_while_ready:delta[30m]), 1))
          > sum_over_time(namespace_job:ringward_failures:delta[30m]) / clamp_min(sum_over_time(namespace_job:ringward_calls:delta[30m]), 1)
          or sum_over_time(namespace_job:ringward_failures:delta[30m]) / clamp_min(sum_over_time(namespace_job:ringward_calls:delta[30m]), 1)
      - record: namespace_job:ringward_requests_failed:ratio_rate1h
        expr: |
          1 - avg_over_time(namespace_job:ringward_ready:max[1h])
          * (1 - sum_over_time(namespace_job:ringward_failures_while_ready:delta[1h]) / clamp_min(sum_over_time(namespace_job:ringward_calls_while_ready:delta[1h]), 1))
          > sum_over_time(namespace_job:ringward_failures:delta[1h]) / clamp_min(sum_over_time(namespace_job:ringward_calls:delta[1h]), 1)
          or sum_over_time(namespace_job:ringward_failures:delta[1h]) / clamp_min(sum_over_time(namespace_job:ringward_calls:delta[1h]), 1)
      - record: namespace_job:ringward_requests_failed:ratio_rate2h
        expr: |
          1 - avg_over_time(namespace_job:ringward_ready:max[2h])
          * (1 - sum_over_time(namespace_job:ringward_failures_while_ready:delta[2h]) / clamp_min(sum_over_time(namespace_job:ringward_calls_while_ready:delta[2h]), 1))
          > sum_over_time(namespace_job:ringward_failures:delta[2h]) / clamp_min(sum_over_time(namespace_job:ringward_calls:delta[2h]), 1)
          or sum_over_time(namespace_job:ringward_failures:delta[2h]) / clamp_min(sum_over_time(namespace_job:ringward_calls:delta[2h]), 1)
      - record: namespace_job:ringward_requests_failed:ratio_rate6h
        expr: |
          1 - avg_over_time(namespace_job:ringward_ready:max[6h])
          * (1 - sum_over_time(namespace_job:ringward_failures_while_ready:delta[6h]) / clamp_min(sum_over_time(namespace_job:ringward_calls_while_ready:delta[6h]), 1))
          > sum_over_time(namespace_job:ringward_failures:delta[6h]) / clamp_min(sum_over_time(namespace_job:ringward_calls:delta[6h]), 1)
          or sum_over_time(namespace_job:ringward_failures:delta[6h]) / clamp_min(sum_over_time(namespace_job:ringward_calls:delta[6h]), 1)
      - record: namespace_job:ringward_requests_failed:ratio_rate1d
        expr: |
          1 - avg_over_time(namespace_job:ringward_ready:max[1d])
          * (1 - sum_over_time(namespace_job:ringward_failures_while_ready:delta[1d]) / clamp_min(sum_over_time(namespace_job:ringward_calls_while_ready:delta[1d]), 1))
          > sum_over_time(namespace_job:ringward_failures:delta[1d]) / clamp_min(sum_over_time(namespace_job:ringward_calls:delta[1d]), 1)
          or sum_over_time(namespace_job:ringward_failures:delta[1d]) / clamp_min(sum_over_time(namespace_job:ringward_calls:delta[1d]), 1)
      - record: namespace_job:ringward_requests_failed:ratio_rate3d
        expr: |
          1 - avg_over_time(namespace_job:ringward_ready:max[3d])
          * (1 - sum_over_time(namespace_job:ringward_failures_while_ready:delta[3d]) / clamp_min(sum_over_time(namespace_job:ringward_calls_while_ready:delta[3d]), 1))
          > sum_over_time(namespace_job:ringward_failures:delta[3d]) / clamp_min(sum_over_time(namespace_job:ringward_calls:delta[3d]), 1)
          or sum_over_time(namespace_job:ringward_failures:delta[3d]) / clamp_min(sum_over_time(namespace_job:ringward_calls:delta[3d]), 1)
      - record: namespace_job:ringward_requests_failed:increase1h
        expr: sum_over_time(namespace_job:ringward_failures:delta[1h])

      # A burn rate of 14.4 spends 2 % of the month's budget in an hour, 6 spends 5 % in six hours. A few failures don't page.
      # Nor do a few seconds without a ready node, which are a large share while the records are young: 1.44 % of an hour are 52 s.
      - alert: RingwardErrorBudgetFast
        expr: |
          (
            namespace_job:ringward_requests_failed:ratio_rate1h > 14.4 * 0.001
            and namespace_job:ringward_requests_failed:ratio_rate5m > 14.4 * 0.001
            or
            namespace_job:ringward_requests_failed:ratio_rate6h > 6 * 0.001
            and namespace_job:ringward_requests_failed:ratio_rate30m > 6 * 0.001
          )
          and (
            namespace_job:ringward_requests_failed:increase1h > 10
            or
            min_over_time(namespace_job:ringward_ready:max[30m]) == 0
            and 15 * count_over_time((namespace_job:ringward_ready:max == 0)[6h:15s]) > 50
          )
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: Calls to Ringward fail at a rate that uses up the month's error budget within days
          description: "{{ $value | humanizePercentage }} of the calls to {{ $labels.job }} {{ $labels.namespace }} failed or found no ready node recently; the objective is 0.1 %."
          runbook_url: docs/reference/alerts.md#ringwarderrorbudgetfast

      # A burn rate of 3 spends 10 % of the month's budget in a day, 1 all of it in a month.
      - alert: RingwardErrorBudgetSlow
        expr: |
          namespace_job:ringward_requests_failed:ratio_rate1d > 3 * 0.001
          and namespace_job:ringward_requests_failed:ratio_rate2h > 3 * 0.001
          or
          namespace_job:ringward_requests_failed:ratio_rate3d > 0.001
          and namespace_job:ringward_requests_failed:ratio_rate6h > 0.001
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: More calls to Ringward fail than the objective of the month allows
          description: "{{ $value | humanizePercentage }} of the calls to {{ $labels.job }} {{ $labels.namespace }} failed or found no ready node in the last days; the objective is 0.1 %."
          runbook_url: docs/reference/alerts.md#ringwarderrorbudgetslow

  # Latency objective: nodes answer 99 % of the checks of 30 days within 100 ms.
  - name: ringward-latency
    interval: 1m
    rules:
      - record: namespace_job:ringward_checks_slow:ratio_rate5m
        expr: |
          1 - sum by (namespace, job) (rate(ringward_request_duration_seconds_bucket{rpc=~"base.v1.Permission/Check|access/v1/evaluation", le="0.1"}[5m]))
          /
          sum by (namespace, job) (rate(ringward_request_duration_seconds_count{rpc=~"base.v1.Permission/Check|access/v1/evaluation"}[5m]))
      - record: namespace_job:ringward_checks_slow:ratio_rate30m
        expr: |
          1 - sum by (namespace, job) (rate(ringward_request_duration_seconds_bucket{rpc=~"base.v1.Permission/Check|access/v1/evaluation", le="0.1"}[30m]))
          /
          sum by (namespace, job) (rate(ringward_request_duration_seconds_count{rpc=~"base.v1.Permission/Check|access/v1/evaluation"}[30m]))
      - record: namespace_job:ringward_checks_slow:ratio_rate1h
        expr: |
          1 - sum by (namespace, job) (rate(ringward_request_duration_seconds_bucket{rpc=~"base.v1.Permission/Check|access/v1/evaluation", le="0.1"}[1h]))
          /
          sum by (namespace, job) (rate(ringward_request_duration_seconds_count{rpc=~"base.v1.Permission/Check|access/v1/evaluation"}[1h]))
      - record: namespace_job:ringward_checks_slow:ratio_rate2h
        expr: |
          1 - sum by (namespace, job) (rate(ringward_request_duration_seconds_bucket{rpc=~"base.v1.Permission/Check|access/v1/evaluation", le="0.1"}[2h]))
          /
          sum by (namespace, job) (rate(ringward_request_duration_seconds_count{rpc=~"base.v1.Permission/Check|access/v1/evaluation"}[2h]))
      - record: namespace_job:ringward_checks_slow:ratio_rate6h
        expr: |
          1 - sum by (namespace, job) (rate(ringward_request_duration_seconds_bucket{rpc=~"base.v1.Permission/Check|access/v1/evaluation", le="0.1"}[6h]))
          /
          sum by (namespace, job) (rate(ringward_request_duration_seconds_count{rpc=~"base.v1.Permission/Check|access/v1/evaluation"}[6h]))
      - record: namespace_job:ringward_checks_slow:ratio_rate1d
        expr: |
          1 - sum by (namespace, job) (rate(ringward_request_duration_seconds_bucket{rpc=~"base.v1.Permission/Check|access/v1/evaluation", le="0.1"}[1d]))
          /
          sum by (namespace, job) (rate(ringward_request_duration_seconds_count{rpc=~"base.v1.Permission/Check|access/v1/evaluation"}[1d]))
      - record: namespace_job:ringward_checks_slow:ratio_rate3d
        expr: |
          1 - sum by (namespace, job) (rate(ringward_request_duration_seconds_bucket{rpc=~"base.v1.Permission/Check|access/v1/evaluation", le="0.1"}[3d]))
          /
          sum by (namespace, job) (rate(ringward_request_duration_seconds_count{rpc=~"base.v1.Permission/Check|access/v1/evaluation"}[3d]))
      - record: namespace_job:ringward_checks_slow:increase1h
        expr: |
          sum by (namespace, job) (increase(ringward_request_duration_seconds_count{rpc=~"base.v1.Permission/Check|access/v1/evaluation"}[1h]))
          -
          sum by (namespace, job) (increase(ringward_request_duration_seconds_bucket{rpc=~"base.v1.Permission/Check|access/v1/evaluation", le="0.1"}[1h]))

      - alert: RingwardLatencyBudgetFast
        expr: |
          (
            namespace_job:ringward_checks_slow:ratio_rate1h > 14.4 * 0.01
            and namespace_job:ringward_checks_slow:ratio_rate5m > 14.4 * 0.01
            or
            namespace_job:ringward_checks_slow:ratio_rate6h > 6 * 0.01
            and namespace_job:ringward_checks_slow:ratio_rate30m > 6 * 0.01
          )
          and namespace_job:ringward_checks_slow:increase1h > 10
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: Many checks take longer than 100 ms
          description: "{{ $value | humanizePercentage }} of the checks of {{ $labels.job }} {{ $labels.namespace }} took longer than 100 ms recently; the objective is 1 %."
          runbook_url: docs/reference/alerts.md#ringwardlatencybudgetfast

      - alert: RingwardLatencyBudgetSlow
        expr: |
          namespace_job:ringward_checks_slow:ratio_rate1d > 3 * 0.01
          and namespace_job:ringward_checks_slow:ratio_rate2h > 3 * 0.01
          or
          namespace_job:ringward_checks_slow:ratio_rate3d > 0.01
          and namespace_job:ringward_checks_slow:ratio_rate6h > 0.01
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: More checks take longer than 100 ms than the objective of the month allows
          description: "{{ $value | humanizePercentage }} of the checks of {{ $labels.job }} {{ $labels.namespace }} took longer than 100 ms in the last days; the objective is 1 %."
          runbook_url: docs/reference/alerts.md#ringwardlatencybudgetslow

  # Each node exports the findings of the cluster's verdict that it can see by itself.
  - name: ringward-findings
    rules:
      # Names the kinds that other alerts cover, so a new kind needs no change here. tests/observability/test_findings.py has the pairs.
      # A lock-out on one node, and one lost node, are only warnings: other alerts page for all callers, or for a zone.
      # `node_unreachable` is degraded while a node starts, which in a long rollout is all the time.
      - alert: RingwardFinding
        expr: |
          label_replace(
            ringward_finding{
              severity=~"failing|degraded",
              kind!~"(checks|writes|other_calls)_(failing|refused|failed_earlier|refused_earlier)|all_calls_rejected",
              kind!~"node_not_serving|node_unreachable|node_refused|node_warning|owner_silent|membership_backend_lost",
              kind!~"certificate_expired|certificate_expiring|key_file_invalid|rate_limit_not_shared",
              kind!~"store_failing|not_ready_for_outage|replica_lagging|watch_lagging|garbage_collection_failing",
              kind!~"clock_skew|decisions_lost|telemetry_lost|log_lines_lost"
            } == 1
            or ringward_finding{kind="node_unreachable", severity="failing"} == 1,
            "severity", "degraded", "kind", "callers_locked_out|node_unreachable"
          )
        for: 5m
        labels:
          severity: '{{ if eq $labels.severity "failing" }}critical{{ else }}warning{{ end }}'
        annotations:
          summary: A Ringward node reports a problem
          description: "{{ $labels.instance }} of {{ $labels.job }} {{ $labels.namespace }} reports {{ $labels.kind }}. `ringward cluster status` says what to do."
          runbook_url: docs/reference/alerts.md#ringwardfinding

      # A node knows neither whether the others accept calls, nor whether it had callers before it restarted with wrong keys.
      # A stranger can cause `all_calls_rejected`, so that counts only if it directly followed steady successes, and rejections rose.
      - alert: RingwardCallersLockedOut
        expr: |
          count by (namespace, job) (
            ringward_finding{kind="callers_locked_out"} == 1
            or
            ringward_finding{kind="all_calls_rejected"} == 1
            and on (namespace, job) max_over_time((
              sum by (namespace, job) (increase(ringward_call_outcomes_total{kind=~"check|write", outcome="ok"}[5m])) > 30
              and on (namespace, job) ringward_finding{kind="all_calls_rejected"} == 1
            )[1h:1m])
            unless on (namespace, job)
            sum by (namespace, job) (rate(ringward_call_outcomes_total{outcome="invalid"}[5m]))
            < 2 * sum by (namespace, job) (rate(ringward_call_outcomes_total{outcome="invalid"}[10m] offset 1h))
          )
          unless on (namespace, job) rate(ringward_call_outcomes_total{kind=~"check|write", outcome="ok"}[2m]) > 0
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: Ringward rejects the credentials of all its callers
          description: "{{ $labels.job }} {{ $labels.namespace }} rejects checks and writes because of their keys or tokens, and none succeeds on any node."
          runbook_url: docs/reference/alerts.md#ringwardcallerslockedout

  - name: ringward-nodes
    rules:
      - alert: RingwardAbsent
        expr: absent(ringward_build_info)
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: Prometheus gets metrics from no Ringward node
          description: "All nodes are down, or Prometheus scrapes the wrong addresses."
          runbook_url: docs/reference/alerts.md#ringwardabsent

      # Jobs with a Ringward node that was scraped within a day.
      - alert: RingwardNoNodeReady
        expr: |
          count by (namespace, job) (
            up and on (namespace, job) group by (namespace, job) (last_over_time(ringward_build_info[1d]))
          )
          unless on (namespace, job)
          sum by (namespace, job) (ringward_ready) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: No Ringward node is ready
          description: "None of the {{ $value }} nodes of {{ $labels.job }} {{ $labels.namespace }} is ready. If they run, the most likely cause is the database."
          runbook_url: docs/reference/alerts.md#ringwardnonodeready

      - alert: RingwardNodeGone
        expr: |
          up == 0
          and on (namespace, job)
          group by (namespace, job) (last_over_time(ringward_build_info[1d]))
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: A Ringward node is down
          description: "{{ $labels.instance }} of {{ $labels.job }} {{ $labels.namespace }} doesn't answer Prometheus. The other nodes carry its load."
          runbook_url: docs/reference/alerts.md#ringwardnodegone

      - alert: RingwardNodeNotReady
        expr: ringward_ready == 0
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: A Ringward node runs but isn't ready
          description: "{{ $labels.instance }} of {{ $labels.job }} {{ $labels.namespace }} gets no calls; its health status and its log say why."
          runbook_url: docs/reference/alerts.md#ringwardnodenotready

      # A node whose migration fails never gets as far as exporting `ringward_build_info`.
      - alert: RingwardRestarting
        expr: changes(process_start_time_seconds[30m]) > 2 and on (namespace, job, instance) ringward_ready
        labels:
          severity: warning
        annotations:
          summary: A Ringward node keeps restarting
          description: "{{ $labels.instance }} of {{ $labels.job }} {{ $labels.namespace }} has restarted {{ $value }} times within half an hour."
          runbook_url: docs/reference/alerts.md#ringwardrestarting

      - alert: RingwardVersionsMixed
        expr: count by (namespace, job) (count by (namespace, job, version) (ringward_build_info)) > 1
        for: 2h
        labels:
          severity: info
        annotations:
          summary: An upgrade of Ringward has stopped halfway
          description: "{{ $labels.job }} {{ $labels.namespace }} has run {{ $value }} versions at once for two hours."
          runbook_url: docs/reference/alerts.md#ringwardversionsmixed

      - alert: RingwardEventLoopLag
        expr: histogram_quantile(0.99, sum by (namespace, job, instance, le) (rate(ringward_event_loop_lag_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The event loop of a Ringward node is overloaded
          description: "One event in a hundred is {{ $value | humanizeDuration }} late on {{ $labels.instance }} of {{ $labels.job }} {{ $labels.namespace }}; every call waits for it."
          runbook_url: docs/reference/alerts.md#ringwardeventlooplag

      - alert: RingwardFileDescriptors
        expr: process_open_fds / process_max_fds > 0.8 and on (namespace, job, instance) ringward_build_info
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: A Ringward node has few file descriptors left
          description: "{{ $labels.instance }} of {{ $labels.job }} {{ $labels.namespace }} uses {{ $value | humanizePercentage }} of its limit of open files and connections."
          runbook_url: docs/reference/alerts.md#ringwardfiledescriptors

      - alert: RingwardCertificateExpiring
        expr: ringward_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: A certificate of Ringward expires soon
          description: "The certificate of the {{ $labels.listener }} listener of {{ $labels.instance }} ({{ $labels.job }} {{ $labels.namespace }}) expires in {{ $value | humanizeDuration }}."
          runbook_url: docs/reference/alerts.md#ringwardcertificateexpiring

      - alert: RingwardCertificateExpired
        expr: ringward_certificate_expiry_timestamp_seconds - time() < 86400
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: A certificate of Ringward expires within a day, or has expired
          description: "The certificate of the {{ $labels.listener }} listener of {{ $labels.instance }} ({{ $labels.job }} {{ $labels.namespace }}) expires in {{ $value | humanizeDuration }}."
          runbook_url: docs/reference/alerts.md#ringwardcertificateexpired

      - alert: RingwardKeyFileInvalid
        expr: ringward_key_file_invalid == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A Ringward node cannot use its key file
          description: "{{ $labels.instance }} of {{ $labels.job }} {{ $labels.namespace }} ignores new keys, and changes of roles and tenants."
          runbook_url: docs/reference/alerts.md#ringwardkeyfileinvalid

      - alert: RingwardLogLinesLost
        expr: increase(ringward_log_lines_lost_total[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: Ringward loses log lines
          description: "{{ $labels.instance }} of {{ $labels.job }} {{ $labels.namespace }} could not write {{ $value | humanize }} lines within a quarter of an hour."
          runbook_url: docs/reference/alerts.md#ringwardloglineslost

      - alert: RingwardTelemetryLost
        expr: sum by (namespace, job, instance, signal) (increase(ringward_telemetry_items_total{outcome="lost"}[15m])) > 0
        labels:
          severity: warning
        annotations:
          summary: Ringward can't send telemetry to its collector
          description: "{{ $labels.instance }} of {{ $labels.job }} {{ $labels.namespace }} could not send {{ $value | humanize }} of its {{ $labels.signal }} within a quarter of an hour."
          runbook_url: docs/reference/alerts.md#ringwardtelemetrylost

  - name: ringward-cluster
    rules:
      - record: namespace_job:ringward_members:max
        expr: max by (namespace, job) (sum by (namespace, job, instance) (ringward_cluster_members))
      - record: namespace_job:ringward_zones:count
        expr: count by (namespace, job) (count by (namespace, job, zone) (ringward_cluster_members))
      # Only the nodes that saw a member know that it was lost. One that shut down gracefully, or was replaced, is not lost.
      - record: namespace_job:ringward_lost_members:max
        expr: max by (namespace, job) (sum by (namespace, job, instance) (ringward_cluster_lost_members))

      - alert: RingwardZoneLost
        expr: |
          namespace_job:ringward_zones:count
          and on (namespace, job) (ringward_cluster_lost_members > 0 unless on (namespace, job, zone) ringward_cluster_members)
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: Ringward has lost all nodes of a zone
          description: "{{ $labels.job }} {{ $labels.namespace }} has nodes in {{ $value }} zones, and has lost those of another."
          runbook_url: docs/reference/alerts.md#ringwardzonelost

      - alert: RingwardRingShrunk
        expr: |
          namespace_job:ringward_members:max < 0.7 * (namespace_job:ringward_members:max + namespace_job:ringward_lost_members:max)
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The ring of Ringward has lost a third of its nodes
          description: "{{ $labels.job }} {{ $labels.namespace }} has {{ $value }} members left."
          runbook_url: docs/reference/alerts.md#ringwardringshrunk

      - alert: RingwardRingDisagreement
        expr: |
          max by (namespace, job) (sum by (namespace, job, instance) (ringward_cluster_members))
          !=
          min by (namespace, job) (sum by (namespace, job, instance) (ringward_cluster_members))
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Ringward's nodes disagree about the members of the cluster
          description: "Some nodes of {{ $labels.job }} {{ $labels.namespace }} see {{ $value }} members, others fewer."
          runbook_url: docs/reference/alerts.md#ringwardringdisagreement

      # Two separated halves may see equal numbers of members, so this compares them with the number of ready nodes.
      - alert: RingwardRingIncomplete
        expr: |
          min by (namespace, job) (sum by (namespace, job, instance) (ringward_cluster_members))
          < on (namespace, job)
          sum by (namespace, job) (ringward_ready)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Ringward's nodes don't see all ready nodes
          description: "A node of {{ $labels.job }} {{ $labels.namespace }} sees {{ $value }} members, but more nodes are ready."
          runbook_url: docs/reference/alerts.md#ringwardringincomplete

      - alert: RingwardMembershipEngineLost
        expr: ringward_membership_engine_connected == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A Ringward node has lost its membership backend
          description: "{{ $labels.instance }} of {{ $labels.job }} {{ $labels.namespace }} continues with the members it knows, and doesn't notice new ones."
          runbook_url: docs/reference/alerts.md#ringwardmembershipenginelost

      - alert: RingwardMemberRefused
        expr: ringward_membership_refused > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Ringward's cluster rejects a node
          description: "{{ $labels.instance }} of {{ $labels.job }} {{ $labels.namespace }} rejects {{ $value }} nodes because of another key, cluster name, protocol or database."
          runbook_url: docs/reference/alerts.md#ringwardmemberrefused

      - alert: RingwardDispatchFailing
        expr: |
          sum by (namespace, job, instance) (rate(ringward_peer_asks_total{outcome="failed"}[5m]))
          /
          sum by (namespace, job, instance) (rate(ringward_peer_asks_total[5m])) > 0.05
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A Ringward node gets no answers from its peers
          description: "{{ $value | humanizePercentage }} of the requests of {{ $labels.instance }} of {{ $labels.job }} {{ $labels.namespace }} to other nodes fail; it evaluates those checks itself."
          runbook_url: docs/reference/alerts.md#ringwarddispatchfailing

      # The circuit breaker closes for a moment at each new attempt. The second condition ends the alert when the peer is gone.
      - alert: RingwardBreakerOpen
        expr: avg_over_time(ringward_peer_breaker_open[5m]) > 0.5 and ringward_peer_breaker_open
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: A Ringward node has stopped forwarding to one of its peers
          description: "{{ $labels.instance }} of {{ $labels.job }} {{ $labels.namespace }} gets no answer from {{ $labels.peer }}, which is still a member."
          runbook_url: docs/reference/alerts.md#ringwardbreakeropen

  - name: ringward-cache
    rules:
      - record: namespace_job:ringward_cache_hits:ratio_rate15m
        expr: |
          sum by (namespace, job) (rate(ringward_cache_lookups_total{result="hit"}[15m]))
          /
          sum by (namespace, job) (rate(ringward_cache_lookups_total[15m]))

      - alert: RingwardCacheHitsCollapsed
        expr: |
          namespace_job:ringward_cache_hits:ratio_rate15m < 0.5 * avg_over_time(namespace_job:ringward_cache_hits:ratio_rate15m[1d])
          and sum by (namespace, job) (rate(ringward_cache_lookups_total[15m])) > 10
          and avg_over_time(namespace_job:ringward_cache_hits:ratio_rate15m[1d]) > 0.2
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: The hit rate of Ringward's cache has fallen by half or more
          description: "{{ $value | humanizePercentage }} of the cache lookups of {{ $labels.job }} {{ $labels.namespace }} are hits; the database answers the rest."
          runbook_url: docs/reference/alerts.md#ringwardcachehitscollapsed

  - name: ringward-store
    rules:
      - alert: RingwardStoreUnreachable
        expr: ringward_standing{standing=~"unreachable|failing|degraded"} == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: A Ringward node can't use its database
          description: "{{ $labels.instance }} of {{ $labels.job }} {{ $labels.namespace }}: the database is {{ $labels.standing }}."
          runbook_url: docs/reference/alerts.md#ringwardstoreunreachable

      - alert: RingwardNotReadyForOutage
        expr: |
          (ringward_follower_lag_seconds > 10 or ringward_follower_missing_schemas > 0)
          unless ignoring (standing) ringward_standing{standing="serving"} == 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: A Ringward node could not answer for all its tenants in a database outage
          description: "{{ $labels.instance }} of {{ $labels.job }} {{ $labels.namespace }} is behind on some tenants, or lacks their schemas."
          runbook_url: docs/reference/alerts.md#ringwardnotreadyforoutage

      - alert: RingwardClockSkew
        expr: abs(ringward_clock_skew_seconds) > 5
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: The clock of Ringward's database is wrong, so temporary access starts and ends at wrong times
          description: "It is off by {{ $value | humanizeDuration }}, measured by {{ $labels.instance }} of {{ $labels.job }} {{ $labels.namespace }}."
          runbook_url: docs/reference/alerts.md#ringwardclockskew

      - alert: RingwardStoreSlow
        expr: |
          max by (namespace, job, instance) (ringward_store_ping_seconds) > 0.25
          or
          sum by (namespace, job, instance) (rate(ringward_head_read_seconds_total[5m]))
          / sum by (namespace, job, instance) (rate(ringward_head_reads_total[5m])) > 0.1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The database of Ringward is slow to answer
          description: "{{ $labels.instance }} of {{ $labels.job }} {{ $labels.namespace }} waits {{ $value | humanizeDuration }} for the answer to a small query. A node that lacks CPU waits like this too."
          runbook_url: docs/reference/alerts.md#ringwardstoreslow

      - alert: RingwardPoolWaits
        expr: |
          sum by (namespace, job, instance, pool) (rate(ringward_pool_wait_seconds_total[5m]))
          /
          sum by (namespace, job, instance, pool) (rate(ringward_pool_uses_total[5m])) > 0.01
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Requests of Ringward wait for connections to the database
          description: "On average {{ $value | humanizeDuration }} for a connection of the {{ $labels.pool }} pool of {{ $labels.instance }} ({{ $labels.job }} {{ $labels.namespace }})."
          runbook_url: docs/reference/alerts.md#ringwardpoolwaits

      - alert: RingwardPoolExhausted
        expr: sum by (namespace, job, instance, pool) (rate(ringward_pool_refusals_total[5m])) > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: Requests of Ringward get no connection to the database
          description: "{{ $value | humanize }} requests per second fail because the {{ $labels.pool }} pool is exhausted on {{ $labels.instance }} ({{ $labels.job }} {{ $labels.namespace }})."
          runbook_url: docs/reference/alerts.md#ringwardpoolexhausted

      - alert: RingwardReplicaLag
        expr: ringward_replica_lag_seconds > 10
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The replica that Ringward reads from lags far behind
          description: "It lags {{ $value | humanizeDuration }} behind, measured by {{ $labels.instance }} of {{ $labels.job }} {{ $labels.namespace }}; the writer answers the reads."
          runbook_url: docs/reference/alerts.md#ringwardreplicalag

      # With many writes and reads of the newest state, a good part of the reads has to go to the writer: no alert for that.
      - alert: RingwardReplicaUnused
        expr: |
          1 - sum by (namespace, job) (rate(ringward_replica_reads_total{outcome="answered"}[1h]))
          /
          sum by (namespace, job) (rate(ringward_replica_reads_total[1h])) > 0.9
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: The replica answers almost none of Ringward's reads
          description: "{{ $value | humanizePercentage }} of the reads of {{ $labels.job }} {{ $labels.namespace }} had to go to the writer: the replica lags or fails."
          runbook_url: docs/reference/alerts.md#ringwardreplicaunused

      - alert: RingwardWatchTailLag
        expr: ringward_watch_tail_lag_seconds > 10
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Watch streams get changes late
          description: "{{ $labels.instance }} of {{ $labels.job }} {{ $labels.namespace }} is {{ $value | humanizeDuration }} behind in reading commits."
          runbook_url: docs/reference/alerts.md#ringwardwatchtaillag

      - alert: RingwardGarbageCollectionFailing
        expr: |
          sum by (namespace, job) (increase(ringward_garbage_collection_passes_total{outcome="failed"}[1h])) > 0
          unless
          sum by (namespace, job) (increase(ringward_garbage_collection_passes_total{outcome="completed"}[1h])) > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: Ringward's garbage collection fails
          description: "All runs of {{ $labels.job }} {{ $labels.namespace }} within an hour failed; old rows aren't deleted."
          runbook_url: docs/reference/alerts.md#ringwardgarbagecollectionfailing

      - alert: RingwardGarbageCollectionStuck
        expr: time() - max by (namespace, job) (ringward_garbage_collection_last_success_timestamp_seconds) > 2 * 86400
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: Ringward's garbage collection hasn't succeeded for two days
          description: "The last successful run of {{ $labels.job }} {{ $labels.namespace }} was {{ $value | humanizeDuration }} ago; old rows aren't deleted."
          runbook_url: docs/reference/alerts.md#ringwardgarbagecollectionstuck

      # All nodes report the same database. A healthy collection leaves only the rows of one interval, a small share.
      # The range bridges a node's restart, which would otherwise start the six hours again.
      - record: namespace_job:ringward_store_collectable_rows:sum
        expr: sum by (namespace, job) (max by (namespace, job, table) (last_over_time(ringward_store_collectable_rows[15m])))

      - alert: RingwardGarbagePilingUp
        expr: |
          namespace_job:ringward_store_collectable_rows:sum > 1000000
          and
          namespace_job:ringward_store_collectable_rows:sum
          > 0.2 * sum by (namespace, job) (max by (namespace, job, table) (last_over_time(ringward_store_table_rows[15m])))
        for: 6h
        labels:
          severity: warning
        annotations:
          summary: Old rows pile up in Ringward's database
          description: "The database of {{ $labels.job }} {{ $labels.namespace }} has about {{ $value | humanize }} rows that garbage collection would remove. It is off, or doesn't keep up."
          runbook_url: docs/reference/alerts.md#ringwardgarbagepilingup

  - name: ringward-admission
    rules:
      - alert: RingwardOverloaded
        expr: |
          sum by (namespace, job, instance) (rate(ringward_requests_refused_total{reason="overload"}[2m]))
          /
          sum by (namespace, job, instance) (rate(ringward_requests_total[2m])) > 0.01
          or
          sum by (namespace, job, instance) (rate(ringward_queue_wait_seconds_sum[2m]))
          /
          sum by (namespace, job, instance) (rate(ringward_queue_wait_seconds_count[2m])) > 0.1
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: A Ringward node is overloaded
          description: "{{ $labels.instance }} gets more checks and lookups than it can answer, so they wait or are refused."
          runbook_url: docs/reference/alerts.md#ringwardoverloaded

      - alert: RingwardRateLimited
        expr: |
          sum by (namespace, job) (rate(ringward_requests_refused_total{reason!~"unauthenticated|overload"}[5m]))
          /
          sum by (namespace, job) (rate(ringward_requests_total[5m])) > 0.05
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Ringward rejects many calls because of its limits
          description: "{{ $value | humanizePercentage }} of the calls to {{ $labels.job }} {{ $labels.namespace }} are rejected: there are more calls than the limits allow."
          runbook_url: docs/reference/alerts.md#ringwardratelimited

      - alert: RingwardUnauthenticatedCalls
        expr: |
          sum by (namespace, job) (rate(ringward_requests_refused_total{reason="unauthenticated"}[5m]))
          /
          sum by (namespace, job) (rate(ringward_requests_total[5m])) > 0.2
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Many calls to Ringward lack valid credentials
          description: "{{ $value | humanizePercentage }} of the calls to {{ $labels.job }} {{ $labels.namespace }}: keys were changed on one side only, or somebody is guessing."
          runbook_url: docs/reference/alerts.md#ringwardunauthenticatedcalls

      - alert: RingwardConcurrencyNearLimit
        expr: ringward_concurrency_in_use / (ringward_concurrency_limit > 0) > 0.9
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A Ringward node is close to its limit of calls in progress
          description: "{{ $labels.instance }} of {{ $labels.job }} {{ $labels.namespace }} uses {{ $value | humanizePercentage }} of its limit of concurrent {{ $labels.kind }}."
          runbook_url: docs/reference/alerts.md#ringwardconcurrencynearlimit

      - alert: RingwardClusterLimitApart
        expr: ringward_cluster_rate_limit_kept == 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Ringward's nodes don't share their rate limit
          description: "{{ $labels.instance }} of {{ $labels.job }} {{ $labels.namespace }} can't reach Redis, so each node applies the limit alone."
          runbook_url: docs/reference/alerts.md#ringwardclusterlimitapart

  # The workers of `ringward sync`. They need a job of their own, or the alerts above would count them as nodes.
  # All workers of a job report on the same database.
  - name: ringward-sync
    rules:
      # The chart's job is known by its name, even if no worker ever started. Any other is known for a day after its last worker.
      - alert: RingwardSyncDown
        expr: |
          count by (namespace, job) (up{job="ringward-sync"} or last_over_time(ringward_sync_problems[1d]))
          unless on (namespace, job) ringward_sync_problems
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: No Ringward sync worker is running, so access is neither granted nor revoked
          description: "No worker of {{ $labels.job }} {{ $labels.namespace }} answers Prometheus."
          runbook_url: docs/reference/alerts.md#ringwardsyncdown

      - alert: RingwardSyncLag
        expr: max by (namespace, job) (ringward_sync_lag_seconds) > 60
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: Changes of the application's tables reach Ringward late
          description: "The oldest change that {{ $labels.job }} {{ $labels.namespace }} has not delivered is {{ $value | humanizeDuration }} old."
          runbook_url: docs/reference/alerts.md#ringwardsynclag

      # Critical, because the lag shows neither the changes that a missing trigger loses, nor those in an unreachable database.
      - alert: RingwardSyncProblems
        expr: max by (namespace, job) (ringward_sync_problems) > 0
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: A Ringward sync worker reports a problem, so Ringward may differ from the application's tables
          description: "A worker of {{ $labels.job }} {{ $labels.namespace }} reports {{ $value }} problem(s). Its /healthz lists them."
          runbook_url: docs/reference/alerts.md#ringwardsyncproblems

      - alert: RingwardSyncRowsRefused
        expr: max by (namespace, job) (ringward_sync_refused_entities) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: Rows of the application's tables cannot be written to Ringward
          description: "{{ $value }} entities of {{ $labels.job }} {{ $labels.namespace }} have refused rows. `ringward sync status` lists them."
          runbook_url: docs/reference/alerts.md#ringwardsyncrowsrefused
