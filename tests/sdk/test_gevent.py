"""The blocking client in a process that gevent has patched."""

import subprocess
import sys

import pytest

from tests.support.patience import PATIENCE_S
from tests.support.programs import ROOT

WORKER = """
from gevent import monkey
monkey.patch_all()
import sys, gevent
from gevent.server import StreamServer
from ringward_client import Client
question = ("user:ann", "view", "document:plan")
client = Client(sys.argv[1], tenant=sys.argv[2], timeout=3600)
commits = client.watch(client.write("document:plan#viewer@user:bob"))
commit = gevent.spawn(next, commits)
silent = StreamServer(("127.0.0.1", 0), lambda connection, _: gevent.sleep(3600))
silent.start()
stuck = Client(f"127.0.0.1:{silent.server_port}", timeout=3600)
waiting = [gevent.spawn(stuck.check, *question) for _ in range(20)]  # more than gevent has threads by default
gevent.sleep(0)
token = client.write("document:plan#owner@user:ann")
assert client.check(*question) and commit.get().snap_token == token
assert gevent.get_hub().threadpool.size > len(waiting) and not any(each.ready() for each in waiting)
gevent.killall(waiting)
commits.close()
client.close()
"""


@pytest.mark.extended
def test_waiting_calls_do_not_block_other_greenlets(ringward_address, ringward_tenant):
    command = [sys.executable, "-c", WORKER, ringward_address, ringward_tenant]
    done = subprocess.run(
        command, cwd=ROOT / "sdk" / "python", capture_output=True, text=True, check=False, timeout=PATIENCE_S
    )
    assert (done.returncode, done.stderr) == (0, "")
