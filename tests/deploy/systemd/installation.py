"""Follows docs/guides/systemd.md, from empty machines to a cluster behind HAProxy."""

import csv
import json
import re
import shutil
import tempfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import trustme

from tests.deploy.systemd.machines import DATABASE_ADDRESS, inside, running_machines, until
from tests.support.debian import fetch_python
from tests.support.installing import RUST, committed_copy, run
from tests.support.postgres import PostgresServer, give_to_plain_user
from tests.support.programs import ROOT
from tests.support.root import as_root

GUIDE = (ROOT / "docs/guides/systemd.md").read_text("utf-8")
_BLOCKS = re.findall(r"```(?:sh|console)\n(.*?)```", GUIDE, re.DOTALL)
_, INSTALL, CREATE_SECRETS, START_NODES, START_BALANCER, CHECK, RESTART, ROLL_BACK, FEWER_NODES, FEWER_SERVERS = _BLOCKS
PASSWORD = "of the database"


class Installation:
    """folder: as the script ``machine`` describes it. Its ``opt`` is that of all machines."""

    def __init__(self, machines, folder):
        *self.machines, self.balancer = machines
        self._folder = folder
        self._nodes = 12

    def follow_the_guide(self):
        self._set_up(CREATE_SECRETS, START_NODES, START_BALANCER)

    def follow_the_guide_for_two(self):
        self.machines.pop().power_off()
        self._nodes = 2
        start_balancer = START_BALANCER.replace("systemctl", f"{FEWER_SERVERS}systemctl")
        self._set_up(CREATE_SECRETS + FEWER_NODES, START_NODES.replace("{1..4}", "1"), start_balancer)

    def wait_until_complete(self):
        def all_see_all():
            return [len(node.get("members", ())) for node in self.cluster("status")] == [self._nodes] * self._nodes

        until(lambda: len(self.balanced()) == 2 * self._nodes, "HAProxy uses all nodes")
        until(all_see_all, "all nodes see each other")

    def install_next_release(self):
        git = ("git", "-C", str(self._folder / "source"), "-c", "user.name=test", "-c", "user.email=test@example.com")
        run(*git, "commit", "--quiet", "--no-verify", "--allow-empty", "--message", "next")
        _install_release(self._folder)

    def roll_back(self, release):
        """release: the path of its folder on the machines, which cannot write there."""
        script = re.sub(r"/opt/ringward-\w+", release, ROLL_BACK)
        run("bash", "-ec", re.sub(r"(?m)/opt/ringward$", f"{self._folder}/opt/ringward", script))

    def _set_up(self, create_secrets, start_nodes, start_balancer):
        first, *others = self.machines
        first.run(create_secrets)
        for other in others:
            as_root("cp", "-a", first.root / "etc/ringward", other.root / "etc")
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda each: each.run(start_nodes.replace(first.address, each.address)), self.machines))
        as_root("cp", "-a", first.root / "root/ringward/balancer", self.balancer.root / "etc/ringward-balancer")
        self.balancer.run(start_balancer)

    def cluster(self, command, address="10.0.0.1:3501"):
        """The JSON of a ``ringward cluster`` command on the first machine."""
        tls = "--tls-ca /etc/ringward/ca.crt --tls-name ringward.internal"
        options = f"--address {address} {tls} --token $(cat ~/ringward/admin.key) --json"
        return json.loads(self.machines[0].run(f"/opt/ringward/bin/ringward cluster {command} {options}"))

    def balanced(self):
        """The servers, such as ``grpc/m1-n2``, to which HAProxy sends calls."""
        rows = csv.DictReader(self.balancer.run("curl --silent --fail 'http://127.0.0.1:8404/;csv'").splitlines())
        servers = (row for row in rows if re.fullmatch(r"m\d-n\d", row["svname"]))
        return {f"{row['# pxname']}/{row['svname']}" for row in servers if row["status"].startswith("UP")}


@contextmanager
def empty_machines():
    """Yield an installation after the guide's first step, which needs the package registries and so runs out here."""
    with tempfile.TemporaryDirectory(prefix="ringward-systemd-") as name:
        folder = Path(name)
        folder.chmod(0o755)
        checkout = folder / "added/root/checkout"
        for part in ("deploy", "examples"):
            shutil.copytree(ROOT / part, checkout / part)
        (folder / "added/var/lib/haproxy/dev").mkdir(parents=True)  # as its package does
        fetch_python(folder / "opt/python3.14", prefix="/opt/python3.14")
        committed_copy(folder / "source")
        _install_release(folder)
        with running_machines(folder) as machines, _database(folder / "postgres") as ca:
            machines[0].run(f"echo '{PASSWORD}' >database-password; echo '{ca}' >database-ca.crt")
            yield Installation(machines, folder)


def _install_release(folder):
    python, link = Path("/opt/python3.14/bin/python3.14"), folder / "opt/ringward"
    script = f"cd {folder}/source\n{INSTALL.replace('/opt/', f'{folder}/opt/')}"
    run("bash", "-ec", script, **RUST | {"PATH": f"{folder}{python.parent}:{RUST['PATH']}"})
    # The machines have those folders at other paths.
    environment = link.readlink()
    link.unlink()
    link.symlink_to(environment.name)
    for file in (environment / "bin/ringward", environment / "pyvenv.cfg"):
        file.write_text(file.read_text().replace(str(folder), ""))
    (environment / "bin" / python.name).unlink()
    (environment / "bin" / python.name).symlink_to(python)


@contextmanager
def _database(folder):
    """Run PostgreSQL, which admits the machines only with TLS and the password, and yield its CA."""
    folder.mkdir()
    give_to_plain_user(folder)
    server = PostgresServer(folder, 5432, DATABASE_ADDRESS, inside())
    server.initialize()
    ca = trustme.CA()
    certificate = folder / "server.pem"
    ca.issue_cert("db.example.com").private_key_and_cert_chain_pem.write_to_path(certificate)
    give_to_plain_user(certificate)
    certificate.chmod(0o600)
    rules = f"host all postgres {DATABASE_ADDRESS}/32 trust\nhostssl ringward ringward 10.0.0.0/24 scram-sha-256\n"
    (folder / "data/pg_hba.conf").write_text(rules)
    tls = {"ssl": "on", "ssl_cert_file": str(certificate), "ssl_key_file": str(certificate)}
    with server.running(max_connections="150", **tls):
        statements = (f"CREATE USER ringward PASSWORD '{PASSWORD}'", "CREATE DATABASE ringward OWNER ringward")
        for statement in statements:
            server.run("psql", server.uri(), "--command", statement)
        yield ca.cert_pem.bytes().decode()
