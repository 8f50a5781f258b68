"""The networks, cgroups and processes of a cluster: a control plane and three machines on one bridge.

This process reaches them over one cable, and calls Services through the first machine, as a client in its zone would.
No namespace has a default route.
"""

import os
import subprocess
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.support.chart import tools
from tests.support.root import as_root, command_of_root

MACHINES = ("a1", "b1", "c1")
"""The letter is the zone."""

_NAME = f"rwk{os.getpid()}"
_HERE = Path(__file__).parent


def _address(subnet, host):
    return f"198.19.{os.getpid() % 32 * 8 + subnet}.{host}"  # Source: RFC 2544


CONTROL_PLANE = _address(0, 1)
API_SERVICE = _address(4, 1)
MACHINE_RANGE = _address(0, "0/24")
WHOLE_RANGE = _address(0, "0/21")
_SERVICES = _address(4, "0/24")
_ADDRESSES = {name: _address(0, 10 + number) for number, name in enumerate(MACHINES, 1)}
_PODS = {name: _address(number, "0/24") for number, name in enumerate(MACHINES, 1)}


def inside(machine="hub"):
    """The prefix of a command that runs as root in the network of a machine, or else of the control plane."""
    return command_of_root("nsenter", f"--net=/run/netns/{_NAME}-{machine}")


def plug(machine, *, is_connected):
    """Attach a machine to the bridge, or detach it: then packets are lost, and neither side is told."""
    _ip("hub", f"link set dev {machine} {'master hub' if is_connected else 'nomaster'}")


@contextmanager
def running_machines(folder):
    """folder: has the credentials and ``images.tar``, and gets all files and logs."""
    with ExitStack() as stack:
        _connect(stack)
        path = (
            f"{tools()}/bin:{tools().parent}/metrics-server-0.8.1:{tools().parent}/kube-router-2.1.0:/usr/sbin:/usr/bin"
        )
        variables = (f"PATH={path}", "HOME=/run", "GOGC=300")  # Go then spends less CPU on collecting garbage
        isolated = ("env", "-i", *variables, "unshare", "--pid", "--kill-child", "--mount-proc")
        commands = [(*inside(), *isolated, _HERE / "control-plane", folder, CONTROL_PLANE, _SERVICES)]
        for name in MACHINES:
            joins = "".join(f"echo $$ >'{group}/cgroup.procs'; " for group in _new_cgroups(stack, name))
            confined = ("sh", "-ec", f'{joins}exec "$@"', "sh", "unshare", "--cgroup", "--uts", "--ipc")
            arguments = (folder, name, name[0], _ADDRESSES[name], _PODS[name], _SERVICES, CONTROL_PLANE)
            commands.append((*inside(name), *isolated, *confined, _HERE / "machine", *arguments))
        yield [stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE)) for command in commands]


def _connect(stack):
    for name in ("hub", *MACHINES):
        as_root("ip", "netns", "add", f"{_NAME}-{name}")
        stack.callback(as_root, "ip", "netns", "delete", f"{_NAME}-{name}")
        _ip(name, "link set lo up")
    _ip("hub", "link add name hub address 02:00:00:00:00:01 type bridge")  # else it changes with the ports
    _ip("", f"link add {_NAME} type veth peer name tests netns {_NAME}-hub")
    stack.callback(_ip, "", f"link delete {_NAME}")
    for name in MACHINES:
        _ip("hub", f"link add name {name} type veth peer name eth0 netns {_NAME}-{name}")
    for port in ("tests", *MACHINES):
        _ip("hub", f"link set dev {port} master hub up")
    hosts = [("hub", "hub", CONTROL_PLANE), ("", _NAME, _address(0, 2))]
    for name, device, address in hosts + [(name, "eth0", _ADDRESSES[name]) for name in MACHINES]:
        _ip(name, f"address add {address}/24 dev {device}")
        _ip(name, f"link set dev {device} up")
        _ip(name, f"route add {_SERVICES} via {CONTROL_PLANE if name in MACHINES else _ADDRESSES['a1']}")
        for other in set(MACHINES) - {name}:
            _ip(name, f"route add {_PODS[other]} via {_ADDRESSES[other]}")


def _ip(namespace, command):
    as_root("ip", *(("-n", f"{_NAME}-{namespace}") if namespace else ()), *command.split())


def _new_cgroups(stack, machine):
    """Create a cgroup in each hierarchy: below this process's own in v1, and below the root in v2."""
    root = Path("/sys/fs/cgroup")
    own = (line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines())
    parents = [root / names.removeprefix("name=") / path[1:] for _, names, path in own if names]
    for parent in parents or [root]:
        group = parent / f"{_NAME}-{machine}"
        as_root("mkdir", group)
        stack.callback(as_root, "find", group, "-type", "d", "-delete")
        for file in ("cpuset.cpus", "cpuset.mems"):
            if (parent / file).exists():
                as_root("cp", parent / file, group / file)
        yield group
