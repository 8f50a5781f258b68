"""Defines the storage dashboard's rows on the size of the database and on garbage collection."""

from __future__ import annotations

from helm.dashboards.panels import Panel, PanelQuery, PanelRow, PanelStyle, Unit, summed_rate

SIZE = PanelRow(
    "The size of the database",
    (
        Panel(
            "Disk space of the tables",
            "Follows the data. With garbage collection, it levels off once its window has passed.",
            "Growing while the data does not: see the collectable rows. The history has its own retention.",
            (PanelQuery("max by (table) (ringward_store_table_bytes{<nodes>})", "{{table}}"),),
            Unit.BYTES,
            PanelStyle.STACK,
            width=6,
        ),
        Panel(
            "Rows of the tables",
            "Follows the data. These are estimates, and include deleted relationships that are still stored.",
            "Growing while the data does not: see the collectable rows.",
            (PanelQuery("max by (table) (ringward_store_table_rows{<nodes>})", "{{table}}"),),
            form=PanelStyle.STACK,
            width=6,
        ),
        Panel(
            "Collectable rows",
            "A small part of all rows.",
            "Garbage collection is off, or does not keep up: see RingwardGarbagePilingUp in the runbook.",
            (PanelQuery("max by (table) (ringward_store_collectable_rows{<nodes>})", "{{table}}"),),
            form=PanelStyle.STACK,
            width=6,
        ),
        Panel(
            "Garbage collection is on",
            "1, unless you want to keep the whole past.",
            "0: deleted rows stay forever. RingwardGarbagePilingUp in the runbook says how to turn it on.",
            (PanelQuery("ringward_garbage_collection_enabled{<nodes>}", "{{instance}}"),),
            width=6,
            highest=1,
        ),
    ),
)

GARBAGE = PanelRow(
    "Garbage collection",
    (
        Panel(
            "Since the last pass that ended well",
            "Below a few times database.garbage_collection.interval on every node. Empty where it is off.",
            "Rising on all nodes: passes fail, and old rows stay; the log says why.",
            (
                PanelQuery(
                    "time() - ringward_garbage_collection_last_success_timestamp_seconds{<nodes>}",
                    "{{instance}}",
                ),
            ),
            Unit.SECONDS,
            width=6,
        ),
        Panel(
            "Passes",
            "completed.",
            "failed: the database refused, or database.garbage_collection.timeout is too short.",
            (
                PanelQuery(
                    "sum by (outcome) (increase(ringward_garbage_collection_passes_total{<nodes>}[$__rate_interval]))",
                    "{{outcome}}",
                ),
            ),
            width=6,
        ),
        Panel(
            "Rows removed",
            "About as many as are deleted and replaced by writes.",
            "None while there are writes: the window is long, or passes fail.",
            (PanelQuery(summed_rate("ringward_garbage_collection_rows_total", "kind"), "{{kind}}"),),
            Unit.ROWS_PER_SECOND,
            width=6,
        ),
        Panel(
            "Time it takes",
            "A small part of a second each second.",
            "Near the timeout in each pass: shorten the interval, so that each finds less.",
            (PanelQuery(summed_rate("ringward_garbage_collection_seconds_total", "instance"), "{{instance}}"),),
            Unit.RATIO,
            width=6,
        ),
    ),
)
