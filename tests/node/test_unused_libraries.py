"""A node loads only the libraries that its settings need."""

import subprocess
import sys

import pytest

pytestmark = pytest.mark.slow


def test_disabled_telemetry_imports_no_exporters() -> None:
    program = """
import asyncio, sys
from ringward.node.node import open_node
from ringward.node.settings import NodeSettings

async def run():
    async with open_node(NodeSettings(host="127.0.0.1", grpc_port=0)):
        print({name.split(".")[0] for name in sys.modules} & {"opentelemetry", "requests", "prometheus_client"})

asyncio.run(run())
"""
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    assert done.stdout.strip() == "set()"
