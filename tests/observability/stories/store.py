"""The cache, the database, its replica and its garbage."""

from __future__ import annotations

from tests.observability.stories.story import Story, nodes


def _lookups(hits: str, misses: str) -> dict[str, str]:
    return {
        f'ringward_cache_lookups_total{{<a>, result="{result}"}}': count
        for result, count in (("hit", hits), ("miss", misses))
    }


def _tuples(rows: str, collectable: str, count: int = 3) -> dict[str, str]:
    """Return the same series for each of ``count`` nodes."""
    return {
        **nodes("ringward_store_table_rows", *[rows] * count, labels=', table="tuples"'),
        **nodes("ringward_store_collectable_rows", *[collectable] * count, labels=', table="tuples"'),
    }


_GARBAGE = (
    ("collection is off", _tuples("5e6+1e4x150", "2e6+1e4x150"), "7h", ("",)),
    ("collection falls behind", _tuples("5e6+1e5x150", "0+1e5x150"), "8h", ("",)),
    ("the only node restarts", _tuples("5e6x50 stale 5e6x90", "2e6x50 stale 2e6x90", count=1), "7h", ("",)),
    ("collection has caught up", _tuples("5e6x84 3e6x60", "2e6x84 1e3x60"), "7h10m", ()),
    ("a small database is mostly garbage", _tuples("6e5x150", "5e5x150"), "7h", ()),
    ("a large database is collected once a day", _tuples("2e8x150", "2e6+2e4x150"), "12h", ()),
    ("a mass deletion is collected within hours", _tuples("9e6-1e5x60 3e6x90", "6e6-1e5x60 0x90"), "6h30m", ()),
)

STORE = (
    *(Story("RingwardGarbagePilingUp", title, series, at, firing, "5m") for title, series, at, firing in _GARBAGE),
    Story(
        "RingwardCacheHitsCollapsed",
        "hits fall from 80 to 20 %",
        _lookups("0+4800x100 480000+1200x60", "0+1200x100 120000+4800x60"),
        "2h20m",
        ("",),
    ),
    Story(
        "RingwardCacheHitsCollapsed",
        "hits fall from 80 to 60 %",
        _lookups("0+4800x100 480000+3600x60", "0+1200x100 120000+2400x60"),
        "2h20m",
    ),
    Story(
        "RingwardCacheHitsCollapsed",
        "hardly anybody asks",
        _lookups("0+48x100 4800x60", "0+12x100 1200+60x60"),
        "2h20m",
    ),
    Story(
        "RingwardStoreUnreachable",
        "one node has no database",
        {
            'ringward_standing{<a>, standing="unreachable"}': "1x10",
            'ringward_standing{<b>, standing="unreachable"}': "0x10",
        },
        "5m",
        ('instance="a:9464"',),
    ),
    Story(
        "RingwardStoreUnreachable",
        "a node leaves",
        {
            'ringward_standing{<a>, standing="leaving"}': "1x10",
            'ringward_standing{<a>, standing="unreachable"}': "0x10",
        },
        "5m",
    ),
    Story(
        "RingwardStoreSlow",
        "a ping takes half a second",
        nodes("ringward_store_ping_seconds", "0.5x20", "0.001x20"),
        "10m",
        ('instance="a:9464"',),
    ),
    Story(
        "RingwardStoreSlow",
        "reading the head takes a fifth of a second",
        nodes("ringward_store_ping_seconds", "0.01x20")
        | {
            "ringward_head_read_seconds_total{<a>}": "0+12x20",
            "ringward_head_reads_total{<a>}": "0+60x20",
        },
        "12m",
        ('instance="a:9464"',),
    ),
    Story(
        "RingwardStoreSlow",
        "all is well",
        nodes("ringward_store_ping_seconds", "0.001x20")
        | {
            "ringward_head_read_seconds_total{<a>}": "0+0.1x20",
            "ringward_head_reads_total{<a>}": "0+60x20",
        },
        "12m",
    ),
    Story(
        "RingwardPoolWaits",
        "a use waits for 20 ms",
        {
            'ringward_pool_wait_seconds_total{<a>, pool="writer"}': "0+12x30",
            'ringward_pool_uses_total{<a>, pool="writer"}': "0+600x30",
        },
        "20m",
        ('pool="writer"',),
    ),
    Story(
        "RingwardPoolWaits",
        "a use waits for a millisecond",
        {
            'ringward_pool_wait_seconds_total{<a>, pool="writer"}': "0+0.6x30",
            'ringward_pool_uses_total{<a>, pool="writer"}': "0+600x30",
        },
        "20m",
    ),
    Story(
        "RingwardPoolExhausted",
        "requests get none",
        {'ringward_pool_refusals_total{<a>, pool="writer"}': "0x5 3+3x20"},
        "10m",
        ('pool="writer"',),
    ),
    Story("RingwardPoolExhausted", "all get one", {'ringward_pool_refusals_total{<a>, pool="writer"}': "3x20"}, "10m"),
    *(
        Story("RingwardClockSkew", title, nodes("ringward_clock_skew_seconds", values), "5m", firing)
        for title, values, firing in (
            ("it is two minutes behind", "-120x10", ('instance="a:9464"',)),
            ("it is two minutes ahead", "120x10", ('instance="a:9464"',)),
            ("it is a second behind", "-1x10", ()),
        )
    ),
    Story(
        "RingwardReplicaLag",
        "it is half a minute behind",
        nodes("ringward_replica_lag_seconds", "30x20"),
        "10m",
        ('instance="a:9464"',),
    ),
    Story("RingwardReplicaLag", "it is a second behind", nodes("ringward_replica_lag_seconds", "1x20"), "10m"),
    Story(
        "RingwardReplicaUnused",
        "nearly all go to the writer",
        {
            'ringward_replica_reads_total{<a>, outcome="answered"}': "0+60x150",
            'ringward_replica_reads_total{<a>, outcome="behind"}': "0+900x150",
        },
        "130m",
        ("",),
    ),
    Story(
        "RingwardReplicaUnused",
        "two of three do",
        {
            'ringward_replica_reads_total{<a>, outcome="answered"}': "0+60x150",
            'ringward_replica_reads_total{<a>, outcome="behind"}': "0+120x150",
        },
        "130m",
    ),
    *(
        Story(
            "RingwardNotReadyForOutage",
            title,
            {**nodes(f"ringward_follower_{gauge}", values), 'ringward_standing{<a>, standing="serving"}': serving},
            "20m",
            firing,
        )
        for title, gauge, values, serving, firing in (
            ("schemas are evicted", "missing_schemas", "9x30", "1x30", ('instance="a:9464"',)),
            ("it cannot keep up", "lag_seconds", "60x30", "1x30", ('instance="a:9464"',)),
            ("it keeps up", "lag_seconds", "2x30", "1x30", ()),
            ("the outage has begun", "lag_seconds", "60x30", "0x30", ()),
        )
    ),
    Story(
        "RingwardWatchTailLag",
        "it is a minute behind",
        nodes("ringward_watch_tail_lag_seconds", "0x2 60x20"),
        "10m",
        ('instance="a:9464"',),
    ),
    Story(
        "RingwardWatchTailLag",
        "it is behind for a minute",
        nodes("ringward_watch_tail_lag_seconds", "0x2 60x1 0x20"),
        "10m",
    ),
    *(
        Story(
            "RingwardGarbageCollectionFailing",
            title,
            {
                f'ringward_garbage_collection_passes_total{{<{node}>, outcome="{outcome}"}}': count
                for (node, outcome), count in passes.items()
            },
            "3h",
            firing,
        )
        for title, passes, firing in (
            (
                "all passes fail",
                {("a", "completed"): "9x200", ("a", "failed"): "0+1x200", ("b", "failed"): "0+1x200"},
                ("",),
            ),
            (
                "those of one node fail",
                {("a", "completed"): "0+1x200", ("a", "failed"): "0x200", ("b", "failed"): "0+1x200"},
                (),
            ),
        )
    ),
    Story(
        "RingwardGarbageCollectionStuck",
        "none ended for three days",
        nodes("ringward_garbage_collection_last_success_timestamp_seconds", *["0x150", "60x150"]),
        "72h",
        ("",),
        "30m",
    ),
    Story(
        "RingwardGarbageCollectionStuck",
        "that of one node did",
        nodes("ringward_garbage_collection_last_success_timestamp_seconds", "0x150", "0+1800x150"),
        "72h",
        (),
        "30m",
    ),
)
