"""Defines the node dashboard: the resources of the process, its event loop, its limits and its telemetry."""

from __future__ import annotations

from helm.dashboards.panels import Dashboard, Panel, PanelQuery, PanelRow, PanelStyle, Unit

_LAG = "ringward_event_loop_lag_seconds_bucket{<nodes>}"

_MACHINE = PanelRow(
    "What it takes",
    (
        Panel(
            "CPU",
            "Below 0.7 of a core; the native transport adds up to one more.",
            "Near 1: the event loop is full, and all calls wait; add nodes, a bigger machine does not help.",
            (PanelQuery("rate(process_cpu_seconds_total{<nodes>}[$__rate_interval])", "{{instance}}"),),
            warns_at=0.7,
            alarms_at=0.95,
        ),
        Panel(
            "Memory",
            "Rises with the index and the cache until they are full, then level.",
            "Still rising with a full cache: look for streams and requests in progress; near the container's limit the "
            "kernel ends the process.",
            (PanelQuery("process_resident_memory_bytes{<nodes>}", "{{instance}}"),),
            Unit.BYTES,
        ),
        Panel(
            "Memory, reserved addresses",
            "Level.",
            "Rising together with resident memory: see there. Alone it costs nothing.",
            (PanelQuery("process_virtual_memory_bytes{<nodes>}", "{{instance}}"),),
            Unit.BYTES,
        ),
        Panel(
            "File descriptors, of the most",
            "Below half.",
            "Connections of clients that are never closed: raise the limit of open files, or bound connections at the "
            "balancer.",
            (PanelQuery("process_open_fds{<nodes>} / process_max_fds{<nodes>}", "{{instance}}"),),
            Unit.RATIO,
            warns_at=0.8,
            highest=1,
        ),
        Panel(
            "Connections of gRPC clients",
            "The same for all nodes.",
            "All with one node: clients keep their first connection; balance by request, or bound its age.",
            (PanelQuery("ringward_grpc_connections{<nodes>}", "{{instance}}"),),
        ),
        Panel(
            "For how long it runs",
            "A rising line.",
            "It falls to 0 each time it starts: its log, or that of the machine, says why it ended.",
            (PanelQuery("time() - process_start_time_seconds{<nodes>}", "{{instance}}"),),
            Unit.SECONDS,
        ),
    ),
)

_LOOP = PanelRow(
    "The event loop",
    (
        Panel(
            "Lag",
            "The 99th percentile below 10 ms.",
            "Beyond 50 ms every caller feels it: large requests (bulk checks, big writes, expansions), garbage "
            "collection of Python, or a machine that is too busy.",
            (
                PanelQuery(
                    f"histogram_quantile(0.5, sum by (le, instance) (rate({_LAG}[$__rate_interval])))",
                    "50 % {{instance}}",
                ),
                PanelQuery(
                    f"histogram_quantile(0.99, sum by (le, instance) (rate({_LAG}[$__rate_interval])))",
                    "99 % {{instance}}",
                ),
            ),
            Unit.SECONDS,
            warns_at=0.05,
            alarms_at=0.25,
        ),
        Panel(
            "Lag, all of it",
            "One band near the bottom.",
            "Single fields far above: something held the loop for so long; the profiler shows what.",
            (PanelQuery(f"sum by (le) (increase({_LAG}[$__rate_interval]))", "{{le}}"),),
            Unit.SECONDS,
            PanelStyle.HEATMAP,
        ),
        Panel(
            "Time without CPU to spare",
            "Near 0.",
            "Near 1: the node lacks CPU, and its database only seems slow. If it uses little CPU, raise its limit; "
            "otherwise add nodes.",
            (
                PanelQuery(
                    "rate(ringward_event_loop_saturated_seconds_total{<nodes>}[$__rate_interval])", "{{instance}}"
                ),
            ),
            warns_at=0.1,
            alarms_at=0.5,
        ),
        Panel(
            "Tasks",
            "Some tens, and one or a few for each request in progress.",
            "Growing without end: requests wait for something, see “Ringward: storage”.",
            (PanelQuery("ringward_event_loop_tasks{<nodes>}", "{{instance}}"),),
        ),
        Panel(
            "Collections of Python's garbage",
            "The oldest generation rarely: at most every few seconds.",
            "Generation 2 many times a second: each holds the loop; much memory is made and dropped by large requests.",
            (
                PanelQuery(
                    "sum by (instance, generation) (rate(python_gc_collections_total{<nodes>}[$__rate_interval]))",
                    "generation {{generation}}, {{instance}}",
                ),
            ),
            Unit.PER_SECOND,
        ),
        Panel(
            "Objects they found",
            "Steady with the load.",
            "Uncollectable ones are a leak: report it.",
            (
                PanelQuery(
                    "sum by (instance) (rate(python_gc_objects_collected_total{<nodes>}[$__rate_interval]))",
                    "collected: {{instance}}",
                ),
                PanelQuery(
                    "sum by (instance) (python_gc_objects_uncollectable_total{<nodes>})",
                    "uncollectable: {{instance}}",
                ),
            ),
        ),
        Panel(
            "Full collections in the last hour",
            "A few while a node grows to its working size, then none.",
            "Again and again: each pauses the node. See whether they free memory.",
            (PanelQuery("increase(ringward_memory_collections_total{<nodes>}[1h])", "{{instance}}"),),
        ),
        Panel(
            "Memory that they freed in the last hour",
            "Close to none: calls free their memory when they end.",
            "Tens of megabytes each time: some call leaves a reference cycle. Report it.",
            (PanelQuery("increase(ringward_memory_freed_bytes_total{<nodes>}[1h])", "{{instance}}"),),
            Unit.BYTES,
        ),
        Panel(
            "How it stands with nodes",
            "All serving.",
            "The name says what is the matter; the log says why.",
            (PanelQuery("ringward_standing{<nodes>} == 1", "{{instance}} {{standing}}"),),
        ),
    ),
)

_WAITS = "rate(ringward_queue_wait_seconds_bucket{<nodes>}[$__rate_interval])"

_LIMITS = PanelRow(
    "Limits",
    (
        Panel(
            "Waiting time of checks and lookups",
            "Up to 10 ms, the least that is measured.",
            "At 0.1 s the node is overloaded, and soon refuses calls: see RingwardOverloaded in the runbook.",
            tuple(
                PanelQuery(f"histogram_quantile({part}, sum by (le, instance) ({_WAITS}))", f"{name} {{{{instance}}}}")
                for name, part in (("median", 0.5), ("p99", 0.99))
            ),
            Unit.SECONDS,
            warns_at=0.1,
        ),
        Panel(
            "Calls refused for overload",
            "0.",
            "The node's log names the tenant. Add nodes, or stop that tenant's load.",
            (
                PanelQuery(
                    'rate(ringward_requests_refused_total{<nodes>, reason="overload"}[$__rate_interval])',
                    "{{instance}}",
                ),
            ),
            Unit.CALLS_PER_SECOND,
        ),
        Panel(
            "Calls and streams in progress, of the most",
            "Well below 1. Empty where there is no limit.",
            "At 1 further ones are refused with RESOURCE_EXHAUSTED: the node is slow, or the limit low.",
            (
                PanelQuery(
                    "ringward_concurrency_in_use{<nodes>} / (ringward_concurrency_limit{<nodes>} > 0)",
                    "{{kind}} {{instance}}",
                ),
            ),
            Unit.RATIO,
            highest=1,
            warns_at=0.9,
        ),
        Panel(
            "Calls, and what the rate limit allows",
            "Calls below the limit; 0 for no limit.",
            "At the limit calls are refused: raise server.rate_limit if the CPU allows it, else add nodes.",
            (
                PanelQuery(
                    "sum by (instance) (rate(ringward_requests_total{<nodes>}[$__rate_interval]))", "{{instance}}"
                ),
                PanelQuery("max(ringward_rate_limit_calls_per_second{<nodes>})", "limit of each node"),
            ),
            Unit.CALLS_PER_SECOND,
        ),
        Panel(
            "Rejected calls",
            "Empty.",
            "The name says which limit. unauthenticated: callers without a key, or with an old one. By the transport: "
            "what is no call, or larger or slower than one may be; somebody tries things out, or means another port.",
            (
                PanelQuery(
                    "sum by (instance, reason) (rate(ringward_requests_refused_total{<nodes>}[$__rate_interval]))",
                    "{{reason}} {{instance}}",
                ),
                PanelQuery(
                    "sum by (instance, reason) (rate(ringward_grpc_refused_total{<nodes>}[$__rate_interval]))",
                    "by the transport: {{reason}} {{instance}}",
                ),
            ),
            Unit.CALLS_PER_SECOND,
        ),
        Panel(
            "The limit the nodes keep together",
            "1; empty without server.rate_limit_redis.",
            "0: its Redis is away, and each node keeps its own limit meanwhile.",
            (PanelQuery("ringward_cluster_rate_limit_kept{<nodes>}", "{{instance}}"),),
            highest=1,
        ),
        Panel(
            "Certificates: days left",
            "Weeks. Empty without TLS.",
            "Renew them; nodes take new files while they run.",
            (
                PanelQuery(
                    "(ringward_certificate_expiry_timestamp_seconds{<nodes>} - time()) / 86400",
                    "{{listener}} {{instance}}",
                ),
            ),
            warns_at=14,
            alarms_at=3,
            is_low_bad=True,
        ),
        Panel(
            "Key file: invalid",
            "0.",
            "1: new keys and changes of roles don't apply. Its log names the faulty line.",
            (PanelQuery("ringward_key_file_invalid{<nodes>}", "{{instance}}"),),
            highest=1,
        ),
        Panel(
            "What runs",
            "One version and transport for all nodes.",
            "Others: an upgrade under way, or a node without the native transport, which is slower.",
            (PanelQuery("count by (version, transport) (ringward_build_info{<nodes>})", "{{version}}, {{transport}}"),),
            form=PanelStyle.STACK,
        ),
    ),
)

_TELEMETRY = PanelRow(
    "What it tells others",
    (
        Panel(
            "Lines of the log that were lost",
            "None.",
            "Whoever takes the log does not keep up, or the disk is full: the node goes on without those lines.",
            (PanelQuery("increase(ringward_log_lines_lost_total{<nodes>}[$__rate_interval])", "{{instance}}"),),
            warns_at=1,
        ),
        Panel(
            "Traces, metrics and logs sent to the collector",
            "sent. Empty where none is configured.",
            "lost: the collector is away, slow or refuses; checks do not wait for it.",
            (
                PanelQuery(
                    "sum by (signal, outcome) (rate(ringward_telemetry_items_total{<nodes>}[$__rate_interval]))",
                    "{{signal}} {{outcome}}",
                ),
                PanelQuery(
                    "sum(rate(ringward_traces_left_out_total{<nodes>}[$__rate_interval]))",
                    "calls not traced by busy nodes",
                ),
                PanelQuery(
                    "sum(rate(ringward_slow_checks_left_out_total{<nodes>}[$__rate_interval]))",
                    "slow checks not recorded",
                ),
            ),
            Unit.PER_SECOND,
        ),
        Panel(
            "Waiting to be sent",
            "Few.",
            "4 096: no more is kept, and the oldest is lost.",
            (
                PanelQuery(
                    "sum by (instance, signal) (ringward_telemetry_items_waiting{<nodes>})", "{{signal}} {{instance}}"
                ),
            ),
        ),
    ),
)

NODE = Dashboard(
    "node",
    "Ringward: node",
    "Nodes as processes: CPU, memory, the event loop, limits, and what they could not tell.",
    (_MACHINE, _LOOP, _LIMITS, _TELEMETRY),
)
