"""Provides logs, metrics and traces, and sends them to collectors.

The package knows nothing of schemas or relationships. Metrics are read on demand, and a call that is not traced
creates no span. A slow collector of logs, metrics or traces delays no call: queues are bounded, and losses are
counted (ADR 0013).

    logs       logs.py formats events, and log_writer.py writes them without blocking
    metrics    metrics.py is the registry; histogram.py and call_metrics.py count;
               call_outcomes.py decides whose fault an error is, and tenant_tally.py counts by tenant
    traces     spans.py is the interface, and tracing.py implements it; sampling.py has the sampler's types
    settings   settings.py and destinations.py; otel_environment.py reads ``OTEL_*``
    export     pipelines.py runs one pipeline for each signal; exporters.py wraps OpenTelemetry's exporters,
               replies.py reads the collector's replies, counted_exporter.py counts what is sent and lost;
               google_cloud.py signs requests;
               log_records.py and metric_points.py convert to OpenTelemetry's types;
               export_queue.py queues and retries the records of the decision log

Start at logs.py, metrics.py or spans.py to record something, and at pipelines.py to see how it is sent.
"""
