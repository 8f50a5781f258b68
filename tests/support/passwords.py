"""Servers that ask for passwords, and files that change as a mounted Secret does."""

import shutil
from itertools import count

from tests.support.postgres import SUPERUSER


def ask_for_passwords(server, *rules):
    """Restart a server so that all but the superuser log in by these rules of pg_hba.conf, by default with SCRAM."""
    lines = [f"host all {SUPERUSER} all trust", *(rules or ["host all all all scram-sha-256"])]
    (server.folder / "data" / "pg_hba.conf").write_text("\n".join(lines) + "\n")
    server.stop()
    server.start()


def set_password(server, role, password):
    server.execute(f"SET password_encryption = 'scram-sha-256'; ALTER ROLE {role} PASSWORD $p${password}$p$")


def end_sessions(server, role):
    server.execute(f"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '{role}'")


class MountedSecret:
    """A file as kubelet keeps it: a link into the folder ``..data``, itself a link that each update replaces."""

    def __init__(self, folder, text, *, mode=0o440):
        folder.mkdir(exist_ok=True)
        self.path = folder / "password"
        self._mode = mode
        self._versions = count()
        self.update(text)
        self.path.symlink_to("..data/password")

    def update(self, text):
        folder = self.path.parent
        before = (folder / "..data").resolve()
        version = folder / f"..{next(self._versions)}"
        version.mkdir()
        (version / "password").write_bytes(text.encode())
        (version / "password").chmod(self._mode)
        (folder / "..data_tmp").symlink_to(version.name)
        (folder / "..data_tmp").rename(folder / "..data")
        if before.name != "..data":
            shutil.rmtree(before)
