"""Stories of the sync workers' alerts."""

from __future__ import annotations

from tests.observability.stories.story import BUILD, Story, nodes


def workers(metric: str, *values: str, job: str = "ringward-sync") -> dict[str, str]:
    """Return one series for each worker."""
    series = f'{metric}{{namespace="prod", job="{job}", instance="worker-%d:9464"}}'
    return {series % number: value for number, value in enumerate(values)}


PROBLEMS = "ringward_sync_problems"
FIRING = ('job="ringward-sync"',)

SYNC = (
    *(
        Story("RingwardSyncDown", title, series, "20m", firing)
        for title, series, firing in (
            ("no worker ever started", workers("up", "0x30", "0x30"), FIRING),
            ("the workers' targets are gone", workers(PROBLEMS, "0x5 stale", job="shop"), ('job="shop"',)),
            ("one of two workers runs", workers("up", "1x30", "0x30") | workers(PROBLEMS, "0x30"), ()),
            ("the worker restarts", workers("up", "1x17 0x2 1x9") | workers(PROBLEMS, "0x17 stale _ _ 0x9"), ()),
            ("sync is not used, and a node is down", nodes("up", "0x30") | {BUILD % "a": "1x5"}, ()),
        )
    ),
    *(
        Story(alert, title, workers(metric, *values), "20m", firing)
        for alert, metric, title, values, firing in (
            ("RingwardSyncLag", "ringward_sync_lag_seconds", "nothing is delivered", ("0+60x30", "0+60x30"), FIRING),
            ("RingwardSyncLag", "ringward_sync_lag_seconds", "changes take seconds", ("5x30",), ()),
            ("RingwardSyncLag", "ringward_sync_lag_seconds", "a large update began", ("0x16 60+60x10",), ()),
            ("RingwardSyncProblems", PROBLEMS, "one worker has a lasting problem", ("0x30", "1x30"), FIRING),
            ("RingwardSyncProblems", PROBLEMS, "a migration ran just before install", ("0x16 1x5",), ()),
            ("RingwardSyncRowsRefused", "ringward_sync_refused_entities", "a row stays", ("1x30", "1x30"), FIRING),
            ("RingwardSyncRowsRefused", "ringward_sync_refused_entities", "the row was fixed", ("1x10 0x20",), ()),
        )
    ),
)
