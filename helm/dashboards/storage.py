"""Defines the storage dashboard: the cost of checks, the tenant index, the cache, writes and the database."""

from __future__ import annotations

from helm.dashboards.garbage import GARBAGE, SIZE
from helm.dashboards.panels import Dashboard, Panel, PanelQuery, PanelRow, PanelStyle, Unit, summed_rate


def _mean(name: str) -> PanelQuery:
    total = f"{name}_sum{{<nodes>}}"
    count = f"{name}_count{{<nodes>}}"
    return PanelQuery(f"sum(rate({total}[$__rate_interval])) / sum(rate({count}[$__rate_interval]))", "mean")


def _percentile(name: str) -> PanelQuery:
    times = f"{name}_bucket{{<nodes>}}"
    return PanelQuery(f"histogram_quantile(0.99, sum by (le) (rate({times}[$__rate_interval])))", "99 %")


_CHECKS = PanelRow(
    "What checks cost",
    (
        Panel(
            "Evaluations",
            "What the cache does not answer, and no more.",
            "Rises with misses and closed answers: see “The cache” below.",
            (
                PanelQuery(summed_rate("ringward_check_rounds_count"), "evaluations"),
                PanelQuery(summed_rate("ringward_flights_total"), "questions on their own"),
                PanelQuery(summed_rate("ringward_flights_joined_total"), "waited for an equal one"),
            ),
            Unit.PER_SECOND,
        ),
        Panel(
            "Questions being looked into",
            "A few, at most tens.",
            "Growing: the database answers slower than is asked; see below how long it takes.",
            (PanelQuery("ringward_flights_in_progress{<nodes>}", "{{instance}}"),),
        ),
        Panel(
            "Rounds of an evaluation",
            "1 for tenants in the index; for others up to the depth of their data.",
            "Each further round may wait for the database: see “The tenant index” below.",
            (_mean("ringward_check_rounds"), _percentile("ringward_check_rounds")),
        ),
        Panel(
            "Reads of an evaluation",
            "Near 0.",
            "Tenants are not in the index, or checks are very large; the traces show which.",
            (_mean("ringward_check_reads"), _percentile("ringward_check_reads")),
        ),
        Panel(
            "Entities read in an evaluation",
            "Near 0; tens for tenants that are not in the index.",
            "Hundreds at the 99th percentile: something belongs to very many others; the traces name it.",
            (_mean("ringward_check_entities_read"), _percentile("ringward_check_entities_read")),
        ),
        Panel(
            "Reading the newest snapshot",
            "Far fewer reads than requests under load: those that come together share one.",
            "As many reads as requests: under load they should share; see how long one takes.",
            (
                PanelQuery(summed_rate("ringward_head_requests_total"), "requests"),
                PanelQuery(summed_rate("ringward_head_reads_total"), "reads"),
            ),
            Unit.PER_SECOND,
        ),
        Panel(
            "How many requests share a read of the newest snapshot",
            "1 when idle; rises with the load.",
            "1 under load: reads are so fast that none has to wait, which is well too.",
            (
                PanelQuery(
                    f"{summed_rate('ringward_head_requests_total', 'instance')} / "
                    f"{summed_rate('ringward_head_reads_total', 'instance')}",
                    "{{instance}}",
                ),
            ),
        ),
    ),
)

_INDEX = PanelRow(
    "The tenant index",
    (
        Panel(
            "Memory of the index",
            "Below 90 % of its limit.",
            "Further tenants are read from the database: raise service.permission.index.max_size, if the container has "
            "the memory.",
            (
                PanelQuery("ringward_index_bytes{<nodes>}", "{{instance}}"),
                PanelQuery("max(ringward_index_limit_bytes{<nodes>})", "limit"),
            ),
            Unit.BYTES,
            width=6,
        ),
        Panel(
            "Tenants in memory",
            "Mostly complete; loading after a node starts.",
            "partial: the tenant does not fit, or is placed on other nodes. The log names those that do not fit.",
            (PanelQuery("sum by (state) (ringward_index_tenants{<nodes>})", "{{state}}"),),
            form=PanelStyle.STACK,
            width=6,
        ),
        Panel(
            "Relationships in memory",
            "Follows the data of the tenants in use.",
            "A sudden fall: a tenant was evicted or is being loaded again.",
            (PanelQuery("ringward_index_relationships{<nodes>}", "{{instance}}"),),
            width=6,
        ),
        Panel(
            "Loads and evictions of tenants",
            "Loads after a start, merges after many changes; few evictions.",
            "Loads and evictions all the time: raise service.permission.index.max_size, or add nodes.",
            (
                PanelQuery(summed_rate("ringward_index_loads_total"), "loads"),
                PanelQuery(summed_rate("ringward_index_merges_total"), "merges"),
                PanelQuery(summed_rate("ringward_index_evictions_total"), "evictions"),
            ),
            Unit.PER_SECOND,
            width=6,
        ),
        Panel(
            "Needed index budget",
            "0: the tenants in use are held completely.",
            "Above 0 for long: raise service.permission.index.max_size to this value.",
            (PanelQuery("ringward_index_needed_bytes{<nodes>}", "{{instance}}"),),
            Unit.BYTES,
            width=12,
        ),
        Panel(
            "Entity types of partly held tenants",
            "0: no tenant lacks an entity type.",
            "A missing type is read from the database; ringward cluster status names its tenant.",
            (
                PanelQuery(
                    "max by (entity_type, state) (ringward_index_type_bytes{<nodes>})", "{{entity_type}} {{state}}"
                ),
            ),
            Unit.BYTES,
            width=12,
        ),
    ),
)

_CACHE = PanelRow(
    "The cache",
    (
        Panel(
            "What the cache had",
            "Mostly hits.",
            "closed follows the writes; miss with evictions: too small; miss without: new questions.",
            (PanelQuery(summed_rate("ringward_cache_lookups_total", "result"), "{{result}}"),),
            Unit.PER_SECOND,
            PanelStyle.STACK,
        ),
        Panel(
            "Hits of all lookups, by node",
            "Lines close together, as high as usual.",
            "One below: it has just started, or was given no answers when it joined. All: what is asked or written "
            "has changed.",
            (
                PanelQuery(
                    'sum by (instance) (rate(ringward_cache_lookups_total{<nodes>, result="hit"}[$__rate_interval]))'
                    f" / {summed_rate('ringward_cache_lookups_total', 'instance')}",
                    "{{instance}}",
                ),
            ),
            Unit.RATIO,
            highest=1,
        ),
        Panel(
            "What the cache had for sub-checks",
            "Mostly hits where people ask about many documents of a folder.",
            "Questions that have nothing in common are well too; fewer hits with evictions: too small.",
            (PanelQuery(summed_rate("ringward_sub_check_lookups_total", "result"), "{{result}}"),),
            Unit.PER_SECOND,
        ),
        Panel(
            "Evictions",
            "None, or few beside the hits.",
            "Many, and memory is left: raise service.permission.cache.max_cost and number_of_counters.",
            (PanelQuery(summed_rate("ringward_cache_evictions_total", "instance"), "{{instance}}"),),
            Unit.PER_SECOND,
        ),
        Panel(
            "Answers held, of the most",
            "Below 1; at 1 while memory is not, the number of answers is what bounds the cache.",
            "1 with many evictions: raise service.permission.cache.number_of_counters.",
            (PanelQuery("ringward_cache_entries{<nodes>} / ringward_cache_limit_entries{<nodes>}", "{{instance}}"),),
            Unit.RATIO,
            highest=1,
        ),
        Panel(
            "Answers to sub-checks held",
            "As many as the memory allows, once the node has been up for a while.",
            "Few, while answers are evicted: callers' own answers take the memory.",
            (PanelQuery("ringward_cache_sub_checks{<nodes>}", "{{instance}}"),),
        ),
        Panel(
            "Memory of the cache",
            "Below its limit, or at it without many evictions.",
            "At the limit with many evictions: raise service.permission.cache.max_cost, if the container has "
            "the memory.",
            (
                PanelQuery("ringward_cache_bytes{<nodes>}", "{{instance}}"),
                PanelQuery("max(ringward_cache_limit_bytes{<nodes>})", "limit"),
                PanelQuery("ringward_schema_cache_bytes{<nodes>}", "schemas: {{instance}}"),
            ),
            Unit.BYTES,
        ),
        Panel(
            "Schemas",
            "As many held as there are tenants asked for; compilations only when schemas are written or nodes start.",
            "Compilations all the time: more versions are in use than are held.",
            (
                PanelQuery("sum by (instance) (ringward_schema_cache_entries{<nodes>})", "held: {{instance}}"),
                PanelQuery(
                    "sum by (instance) (increase(ringward_schema_compilations_total{<nodes>}[$__rate_interval]))",
                    "compiled: {{instance}}",
                ),
                PanelQuery("ringward_follower_missing_schemas{<nodes>}", "missing for an outage: {{instance}}"),
            ),
        ),
        Panel(
            "Age of the oldest tenant",
            "Under 2 s on nodes that accept staleness, and 0 on the others.",
            "It rises during an outage of the writer. Otherwise the node cannot keep up with the database.",
            (PanelQuery("ringward_follower_lag_seconds{<nodes>}", "{{instance}}"),),
            Unit.SECONDS,
        ),
    ),
)

_WRITES = PanelRow(
    "Writes",
    (
        Panel(
            "Writes and their transactions",
            "Concurrent writes of a tenant share transactions.",
            "As many transactions as writes, while writes wait: they change the same items, or are large.",
            (
                PanelQuery(summed_rate("ringward_writes_total"), "writes"),
                PanelQuery(summed_rate("ringward_write_groups_total"), "transactions"),
                PanelQuery(summed_rate("ringward_write_fallbacks_total"), "fallbacks from one call"),
            ),
            Unit.PER_SECOND,
            width=12,
        ),
        Panel(
            "Waiting writes",
            "Fewer than there are callers.",
            "Rising: a long deletion holds a tenant, or commits wait for a standby.",
            (PanelQuery("ringward_writes_waiting{<nodes>}", "{{instance}}"),),
            width=12,
        ),
    ),
)

_DATABASE = PanelRow(
    "The database",
    (
        Panel(
            "How long it takes to answer",
            "About a millisecond.",
            "All nodes: the database is busy, see its own dashboards. One: the network of that node.",
            (PanelQuery("ringward_store_ping_seconds{<nodes>}", "{{instance}}"),),
            Unit.SECONDS,
            alarms_at=0.25,
        ),
        Panel(
            "How long reading the newest snapshot takes",
            "A millisecond or two: without a read lease, every request that is not answered at a token waits for it.",
            "As for answers: the database, its network, or too few connections.",
            (
                PanelQuery(
                    f"{summed_rate('ringward_head_read_seconds_total', 'instance')} / "
                    f"{summed_rate('ringward_head_reads_total', 'instance')}",
                    "{{instance}}",
                ),
            ),
            Unit.SECONDS,
            warns_at=0.05,
        ),
        Panel(
            "Nodes that miss it",
            "None.",
            "The database is away for these: unreachable, or failing what it is asked. Degraded: older answers.",
            (
                PanelQuery(
                    'sum by (standing) (ringward_standing{<nodes>, standing=~"unreachable|failing|degraded"})',
                    "{{standing}}",
                ),
            ),
            alarms_at=1,
        ),
        Panel(
            "Requests answered at an older snapshot",
            "As many as callers allow; none for an outage.",
            "Outage: the writer cannot be reached, and service.max_outage_staleness lets answers go on.",
            (PanelQuery(summed_rate("ringward_stale_head_requests_total", "reason"), "{{reason}}"),),
        ),
        Panel(
            "Age of answers without the writer",
            "0.",
            "It grows until the writer is back; from service.max_outage_staleness on calls fail.",
            (PanelQuery("max by (instance) (ringward_degraded_staleness_seconds{<nodes>})", "{{instance}}"),),
            Unit.SECONDS,
        ),
        Panel(
            "Connections in use",
            "Well below the limit.",
            "At the limit: requests wait; raise database.max_connections, if the database has them to give.",
            (
                PanelQuery(
                    'sum by (instance, pool) (ringward_pool_connections{<nodes>, state="used"})',
                    "{{pool}} {{instance}}",
                ),
                PanelQuery("max by (pool) (ringward_pool_connections_limit{<nodes>})", "limit of the {{pool}}"),
            ),
        ),
        Panel(
            "Connections open",
            "Steady.",
            "Opened again and again: something between closes them; set database.max_connection_idle_time below its "
            "bound.",
            (
                PanelQuery("sum by (pool, state) (ringward_pool_connections{<nodes>})", "{{pool}}, {{state}}"),
                PanelQuery(
                    "sum by (pool) (increase(ringward_pool_connections_opened_total{<nodes>}[$__rate_interval]))",
                    "opened for the {{pool}}",
                ),
            ),
        ),
        Panel(
            "Requests that wait for a connection",
            "None.",
            "The pool is too small for the load, or statements take too long.",
            (PanelQuery("sum by (instance, pool) (ringward_pool_waiting{<nodes>})", "{{pool}} {{instance}}"),),
        ),
        Panel(
            "Wait for a connection, mean",
            "Nothing, or far less than a millisecond.",
            "Beyond 10 ms callers feel it: more connections, more nodes, or a faster database.",
            (
                PanelQuery(
                    f"{summed_rate('ringward_pool_wait_seconds_total', 'instance', 'pool')} / "
                    f"{summed_rate('ringward_pool_uses_total', 'instance', 'pool')}",
                    "{{pool}} {{instance}}",
                ),
            ),
            Unit.SECONDS,
            warns_at=0.01,
        ),
        Panel(
            "Uses, waits, refusals",
            "No refusals, few waits.",
            "A refusal is a request that failed with UNAVAILABLE: too many waited, or none became free in time.",
            (
                PanelQuery(summed_rate("ringward_pool_uses_total", "pool"), "uses of the {{pool}}"),
                PanelQuery(summed_rate("ringward_pool_waits_total", "pool"), "waits for the {{pool}}"),
                PanelQuery(summed_rate("ringward_pool_refusals_total", "pool"), "refusals of the {{pool}}"),
            ),
            Unit.PER_SECOND,
        ),
        Panel(
            "How far its clock is off",
            "Close to 0.",
            "Temporary access starts and ends at wrong times. If only one node shows it, that node's clock is wrong.",
            (PanelQuery("abs(ringward_clock_skew_seconds{<nodes>})", "{{instance}}"),),
            Unit.SECONDS,
            alarms_at=5,
        ),
    ),
)

_LEASE = PanelRow(
    "The read lease",
    (
        Panel(
            "Read lease, and the wait of writes",
            "Both are equal, and 0 while the lease is off.",
            "Writes wait longer than the lease: a change was interrupted, so run ringward lease set again.",
            (
                PanelQuery("ringward_read_lease_seconds{<nodes>}", "lease: {{instance}}"),
                PanelQuery("ringward_read_lease_write_wait_seconds{<nodes>}", "writes wait: {{instance}}"),
            ),
            Unit.SECONDS,
            width=12,
        ),
        Panel(
            "Checks that still waited for the database",
            "Near 0 under steady load. Empty while the lease is off.",
            "Checks are seconds apart, or the lease is too short: ringward cluster status then suggests a value.",
            (
                PanelQuery(
                    f"{summed_rate('ringward_read_lease_waits_total', 'instance')} / "
                    f"{summed_rate('ringward_read_lease_calls_total', 'instance')}",
                    "{{instance}}",
                ),
            ),
            Unit.RATIO,
            width=12,
            highest=1,
        ),
    ),
)

_BACKGROUND = PanelRow(
    "Background work",
    (
        Panel(
            "Share of the time for a job",
            "All of it without checks, and a quarter beside steady checks until a job begins.",
            "It stays at an eighth: checks wait too long, so imports, exports and loads are slow. Add CPU or nodes.",
            (PanelQuery("ringward_background_share_ratio{<nodes>}", "{{instance}}"),),
            Unit.RATIO,
            width=12,
            highest=1,
        ),
        Panel(
            "Time in which jobs give way",
            "Above 0 while an import, export, load, merge or garbage collection runs beside checks.",
            "It stays at 0 while bulk writes slow the checks down: their client does not mark them as background work.",
            (PanelQuery(summed_rate("ringward_background_paused_seconds_total", "instance"), "{{instance}}"),),
            Unit.RATIO,
            width=12,
        ),
    ),
)

_REPLICA = PanelRow(
    "The replica",
    (
        Panel(
            "Reads tried on it",
            "Mostly answered; the more is written, the more are behind. Empty without a replica.",
            "behind: it lags behind what clients ask for, and the writer does the work. failed: it is away. "
            "unrelated: it does not follow the writer, as after a promotion.",
            (PanelQuery(summed_rate("ringward_replica_reads_total", "outcome"), "{{outcome}}"),),
            Unit.PER_SECOND,
            PanelStyle.STACK,
            width=12,
        ),
        Panel(
            "How far it is behind",
            "Below a second.",
            "Long transactions or a busy replica; answers stay right, but the writer bears the reads.",
            (PanelQuery("ringward_replica_lag_seconds{<nodes>}", "{{instance}}"),),
            Unit.SECONDS,
            width=12,
            warns_at=10,
            alarms_at=60,
        ),
    ),
)

_WATCHING = PanelRow(
    "Those who watch",
    (
        Panel(
            "Streams",
            "As many as there are followers of changes.",
            "Falls to 0 with its node, and comes back on the others: followers resume from their token.",
            (
                PanelQuery("sum by (instance) (ringward_watchers{<nodes>})", "streams: {{instance}}"),
                PanelQuery("sum by (instance) (ringward_watch_tails{<nodes>})", "tenants: {{instance}}"),
            ),
        ),
        Panel(
            "Commits read for them",
            "The rate of writes to what is followed.",
            "None while there are writes: see how far they are behind.",
            (PanelQuery(summed_rate("ringward_watch_commits_total", "instance"), "{{instance}}"),),
            Unit.PER_SECOND,
        ),
        Panel(
            "How far the tail is behind",
            "Below a second.",
            "Rising: the database is slow, or somebody writes more than a node can read; followers hear late.",
            (PanelQuery("ringward_watch_tail_lag_seconds{<nodes>}", "{{instance}}"),),
            Unit.SECONDS,
            warns_at=10,
        ),
    ),
)

STORAGE = Dashboard(
    "storage",
    "Ringward: storage",
    "What checks cost, what the cache spares, and how the database bears it.",
    (_CHECKS, _INDEX, _CACHE, _WRITES, _DATABASE, _LEASE, _BACKGROUND, _REPLICA, _WATCHING, SIZE, GARBAGE),
)
