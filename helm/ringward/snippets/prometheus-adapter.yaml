# Values for the chart of prometheus-adapter: the metrics for autoscaling.callsInProgress and queueWaitMilliseconds.
rules:
  custom:
    - seriesQuery: ringward_concurrency_in_use{namespace!="",pod!=""}
      resources: {overrides: {namespace: {resource: namespace}, pod: {resource: pod}}}
      metricsQuery: sum(<<.Series>>{<<.LabelMatchers>>}) by (<<.GroupBy>>)
    - seriesQuery: ringward_queue_wait_seconds_count{namespace!="",pod!=""}
      resources: {overrides: {namespace: {resource: namespace}, pod: {resource: pod}}}
      name: {as: ringward_queue_wait_seconds_mean}
      metricsQuery: >-
        sum(rate(ringward_queue_wait_seconds_sum{<<.LabelMatchers>>}[2m])) by (<<.GroupBy>>)
        / clamp_min(sum(rate(<<.Series>>{<<.LabelMatchers>>}[2m])) by (<<.GroupBy>>), 1)
