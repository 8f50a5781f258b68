"""The process the crash test kills: writes numbered groups, and says which were acknowledged.

python crash_writer.py FILE FIRST: group n is the tuples doc:n#viewer@user:0 to 4 and the value n of the attribute
counter:1$last; a line ``n token`` follows each acknowledged write.
"""

from __future__ import annotations

import asyncio
import sys
from itertools import count
from pathlib import Path

from ringward.model.attributes import Attribute, AttributeKind, AttributeValue
from ringward.model.snapshot import encode_snap_token
from ringward.model.tuples import RelationTuple
from ringward.storage.base import Changeset
from ringward.storage.reads import TupleFilter
from ringward.storage.sqlite import SqliteStorage
from tests.support.writes import delete_from, write_to

GROUP = 5


async def write_groups(path: Path, first: int) -> None:
    """Write until killed."""
    store = await SqliteStorage.open(path)
    for number in count(first):
        group = [RelationTuple("doc", str(number), "viewer", "user", str(i)) for i in range(GROUP)]
        counter = Attribute("counter", "1", "last", AttributeValue(AttributeKind.INTEGER, number))
        snapshot = await write_to(store, "t1", [Changeset(group, [counter])])
        sys.stdout.write(f"{number} {encode_snap_token(snapshot)}\n")
        sys.stdout.flush()
        if number % 7 == 0:
            await delete_from(store, "scratch", TupleFilter())
            await store.collect_garbage(3600)


if __name__ == "__main__":
    asyncio.run(write_groups(Path(sys.argv[1]), int(sys.argv[2])))
