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

from tests.deploy.systemd.machines import DATABASE_ADDRESS, inside, running_machines
from tests.support.debian import fetch_python
from tests.support.installing import committed_copy, install, run
from tests.support.postgres import PostgresServer, give_to_plain_user
from tests.support.programs import ROOT
from tests.support.root import as_root

GUIDE = (ROOT / "docs/guides/systemd.md").read_text("utf-8")
INSTALL, CREATE_SECRETS, START_NODES, START_BALANCER, CHECK, RESTART = re.findall(
    r"```(?:sh|console)\n(.*?)```", GUIDE, re.DOTALL
)
PASSWORD = "of the database"


class Installation:
    def __init__(self, machines):
        *self.machines, self.balancer = machines

    def follow_the_guide(self):
        first, *others = self.machines
        first.run(CREATE_SECRETS)
        for other in others:
            as_root("cp", "-a", first.root / "etc/ringward", other.root / "etc")
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda each: each.run(START_NODES.replace(first.address, each.address)), self.machines))
        as_root("cp", "-a", first.root / "root/ringward/balancer", self.balancer.root / "etc/ringward-balancer")
        self.balancer.run(START_BALANCER)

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
        _install_ringward(folder)
        with running_machines(folder) as machines, _database(folder / "postgres") as ca:
            machines[0].run(f"echo '{PASSWORD}' >database-password; echo '{ca}' >database-ca.crt")
            yield Installation(machines)


def _install_ringward(folder):
    environment, python = folder / "opt/ringward", Path("/opt/python3.14/bin/python3.14")
    fetch_python(folder / "opt/python3.14", prefix=python.parents[1])
    run(folder / python.relative_to("/"), "-m", "venv", str(environment))
    source = committed_copy(folder / "source")
    install(environment, "--compile-bytecode", str(source))
    # The machines have those folders at other paths.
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
