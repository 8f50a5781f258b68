"""Machines with systemd on one bridge, at the addresses of the guide.

Those addresses exist only in the namespaces. This process has one cable, to the load balancer. No namespace has a
default route.
"""

import os
import subprocess
import time
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.support.root import as_root, command_of_root

DATABASE_ADDRESS = "10.0.0.5"
BALANCER_FROM_TESTS = f"198.18.{os.getpid() % 256}.1"  # Source: RFC 2544
TIMEOUT_S = 300

_ADDRESSES = {"m1": "10.0.0.1", "m2": "10.0.0.2", "m3": "10.0.0.3", "balancer": "10.0.0.4"}
_HOSTS = f"127.0.0.1 localhost\n{_ADDRESSES['balancer']} authz.example.com\n{DATABASE_ADDRESS} db.example.com\n"
_NAME = f"rws{os.getpid()}"


class Machine:
    """folder: as ``machine`` describes it."""

    def __init__(self, folder, name, cgroup):
        self.name = name
        self.address = _ADDRESSES[name]
        self.root = folder / name
        self._folder = folder
        self._cgroup = cgroup
        self._power = None

    def boot(self):
        """The machine runs until the standard input of its outer shell closes, so it never outlives this process."""
        shell = ("unshare", "--pid", "--kill-child", "sh", "-c", '"$@" </dev/null & cat >/dev/null', "sh")
        joins = ("sh", "-ec", f"echo 0 >'{self._cgroup}/cgroup.procs'; exec \"$@\"", "sh")
        isolated = ("unshare", "--pid", "--fork", "--mount-proc", "--cgroup", "--uts", "--ipc")
        script = (Path(__file__).with_name("machine"), self._folder, self.name)
        as_root("mkdir", self._cgroup)
        command = (*inside(self.name), "env", "-i", "PATH=/usr/sbin:/usr/bin", *shell, *joins, *isolated, *script)
        self._power = subprocess.Popen(command, stdin=subprocess.PIPE)
        until(self._systemd_pid, f"systemd runs on {self.name}")
        until(lambda: self.attempt("systemctl is-active systemd-journald").returncode == 0, f"{self.name} has booted")

    def power_off(self):
        """Kill all its processes at once."""
        if self._power:
            self._power.communicate(timeout=TIMEOUT_S)
            self._power = None
            as_root("find", self._cgroup, "-type", "d", "-delete")

    def plug(self, *, is_connected):
        """Attach the machine to the bridge, or detach it: then packets are lost, and neither side is told."""
        _ip("hub", f"link set dev {self.name} {'master hub' if is_connected else 'nomaster'}")

    def attempt(self, script):
        """Run a script as root, in the checkout."""
        enter = command_of_root("nsenter", "--all", f"--target={self._systemd_pid()}")
        shell = ("env", "-i", "HOME=/root", "PATH=/usr/sbin:/usr/bin", "bash", "-ec", f"cd /root/checkout\n{script}")
        return subprocess.run([*enter, *shell], capture_output=True, text=True, timeout=TIMEOUT_S, check=False)

    def run(self, script):
        done = self.attempt(script)
        assert done.returncode == 0, f"{done.stdout}{done.stderr}{self.attempt('journalctl --lines 60').stdout}"
        return done.stdout

    def _systemd_pid(self):
        procs = self._cgroup / "init.scope" / "cgroup.procs"
        for pid in procs.read_text().split() if procs.exists() else ():
            if _is_first_process(pid):
                return pid
        return None


def until(claim, what):
    """Wait until a claim is true."""
    deadline = time.monotonic() + TIMEOUT_S
    while not claim():
        assert time.monotonic() < deadline, f"still waiting until {what}"
        time.sleep(0.3)


def inside(name="hub"):
    """The prefix of a command that runs as root in the network of a machine, or else of the database."""
    return command_of_root("nsenter", f"--net=/run/netns/{_NAME}-{name}")


@contextmanager
def running_machines(folder):
    """Yield three machines for nodes, and then the load balancer's."""
    (folder / "added" / "etc").mkdir(parents=True, exist_ok=True)
    (folder / "added" / "etc" / "hosts").write_text(_HOSTS)
    with ExitStack() as stack:
        _connect(stack)
        machines = [Machine(folder, name, _cgroups() / f"{_NAME}-{name}") for name in _ADDRESSES]
        for machine in machines:
            stack.callback(as_root, "rm", "-rf", "--one-file-system", machine.root)
            stack.callback(machine.power_off)
            machine.boot()
        yield machines


def _is_first_process(pid):
    try:
        status = Path(f"/proc/{pid}/status").read_text()
    except OSError:  # it has ended
        return False
    return any(line.startswith("NSpid:") and line.split()[-1] == "1" for line in status.splitlines())


def _cgroups():
    """The root of the hierarchy of cgroups v2, which may be mounted beside those of v1."""
    found = subprocess.check_output(["findmnt", "--first-only", "-n", "-t", "cgroup2", "-o", "TARGET"], text=True)
    return Path(found.strip())


def _connect(stack):
    for name in ("hub", *_ADDRESSES):
        as_root("ip", "netns", "add", f"{_NAME}-{name}")
        stack.callback(as_root, "ip", "netns", "delete", f"{_NAME}-{name}")
        _ip(name, "link set lo up")
    _ip("hub", "link add name hub address 02:00:00:00:00:01 type bridge")  # else it changes with the ports
    _give_address("hub", "hub", f"{DATABASE_ADDRESS}/24")
    for name, address in _ADDRESSES.items():
        _ip("hub", f"link add name {name} type veth peer name eth0 netns {_NAME}-{name}")
        _ip("hub", f"link set dev {name} master hub up")
        _give_address(name, "eth0", f"{address}/24")
    _ip("", f"link add {_NAME} type veth peer name tests netns {_NAME}-balancer")
    stack.callback(_ip, "", f"link delete {_NAME}")
    _give_address("balancer", "tests", f"{BALANCER_FROM_TESTS}/30")
    _give_address("", _NAME, f"{BALANCER_FROM_TESTS[:-1]}2/30")


def _give_address(namespace, device, address):
    _ip(namespace, f"address add {address} dev {device}")
    _ip(namespace, f"link set dev {device} up")


def _ip(namespace, command):
    as_root("ip", *(("-n", f"{_NAME}-{namespace}") if namespace else ()), *command.split())
