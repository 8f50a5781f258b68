"""``ringward key``: creates, rotates, revokes and lists the named keys of a key file."""

from __future__ import annotations

import os
import secrets
import tempfile
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import click

from ringward.auth.authenticator import digest_of
from ringward.auth.key_file import NO_KEYS, NamedKey, edited, key_name, parse_keys, read_key_file
from ringward.cli.terminal import TextTable, give_up, require_unix, say
from ringward.model.caller import Role, tenant_pattern
from ringward.model.errors import AuthzError, NotFound
from ringward.model.suggestions import suggestion

_EPILOG = """\b
Examples:
  ringward key create shop --role check --role write-data --tenant acme --file keys.yaml
  ringward serve --authn-keys-file keys.yaml
  ringward key rotate shop --file keys.yaml
  ringward key revoke shop --old --file keys.yaml

The file holds only digests. Running nodes read it again within seconds."""

_file_option = click.option(
    "--file",
    "path",
    type=click.Path(dir_okay=False, path_type=Path),
    envvar="RINGWARD_AUTHN_KEYS_FILE",
    show_envvar=True,
    required=True,
    help="The key file, as in authn.keys_file.",
)


@click.group(epilog=_EPILOG, short_help="Create, rotate and revoke keys with roles and tenants.")
def key() -> None:
    """Create, rotate, revoke and list keys that are limited to roles and tenants."""


@key.command(short_help="Add a new key to the file and print it.")
@click.argument("name")
@click.option(
    "--role", "roles", type=click.Choice([*map(str, Role)]), multiple=True, required=True, help="May be repeated."
)
@click.option(
    "--tenant", "tenants", multiple=True, required=True, help="An id, a prefix like 'acme-*', or '*'; may be repeated."
)
@_file_option
def create(name: str, roles: tuple[str, ...], tenants: tuple[str, ...], path: Path) -> None:
    """Add a new key to the file, which is created if necessary, and print the key. It is shown only once.

    Exit code: 0 on success, 1 on error.
    """
    with _locked(path):
        template = NamedKey(key_name(name), b"", tuple(map(Role, roles)), tuple(map(tenant_pattern, tenants)))
        content = read_key_file(path) if path.exists() else NO_KEYS.encode()
        if any(entry.name == name for entry in parse_keys(content, name=str(path))):
            give_up(f"{path} already has a key {name!r}; `ringward key rotate` gives it a new value")
        _issue(path, content, template)


@key.command(short_help="Add a new value for a key and print it; the old one stays valid.")
@click.argument("name")
@_file_option
def rotate(name: str, path: Path) -> None:
    """Add a new key with the same name and rights, and print it. Once callers use it, run `revoke NAME --old`.

    Exit code: 0 on success, 1 on error.
    """
    with _locked(path):
        content = read_key_file(path)
        _issue(path, content, _entries_named(name, content, path)[-1])


@key.command(short_help="Remove a key from the file.")
@click.argument("name")
@click.option("--old", is_flag=True, help="Keep the newest value; this completes a rotation.")
@_file_option
def revoke(name: str, old: bool, path: Path) -> None:
    """Remove a key. Nodes refuse it within seconds, and end its open streams.

    Exit code: 0 on success, 1 on error.
    """
    with _locked(path):
        content = read_key_file(path)
        entries = _entries_named(name, content, path)
        removed: Collection[NamedKey] = entries[:-1] if old else entries
        _replace(path, edited(content, name=str(path), remove=removed))
        say(f"revoked {len(removed)} of {len(entries)} values of {name}")


@key.command("list", short_help="List the keys of the file.")
@_file_option
def list_keys(path: Path) -> None:
    """List the keys of the file with their rights.

    Exit code: 0 on success, 1 on error.
    """
    try:
        entries = parse_keys(read_key_file(path), name=str(path))
    except AuthzError as error:
        give_up(*str(error).splitlines())
    rows = [(each.name, each.digest.hex()[:8], ",".join(each.roles), ",".join(each.tenants)) for each in entries]
    TextTable(("NAME", "SHA256", "ROLES", "TENANTS"), rows).print()


def _entries_named(name: str, content: bytes, path: Path) -> Sequence[NamedKey]:
    entries = parse_keys(content, name=str(path))
    if found := [entry for entry in entries if entry.name == name]:
        return found
    raise NotFound(f"{path} has no key {name!r}{suggestion(name, [entry.name for entry in entries])}")


def _issue(path: Path, content: bytes, template: NamedKey) -> None:
    """Generate a secret, add its digest to the file with the template's name and rights, and print the secret."""
    secret = f"rw_{secrets.token_urlsafe(32)}"  # the prefix lets secret scanners find it
    _replace(path, edited(content, name=str(path), add=[replace(template, digest=digest_of(secret))]))
    click.echo(secret)


@contextmanager
def _locked(path: Path) -> Iterator[None]:
    """Lock the key file against concurrent edits, and turn errors in the block into messages."""
    require_unix("editing a key file")
    import fcntl  # noqa: PLC0415 - not there on Windows

    try:
        # Lock the folder, not the file: an edit replaces the file, and a lock would stay with the old one.
        folder = os.open(path.resolve().parent, os.O_RDONLY)
        try:
            fcntl.flock(folder, fcntl.LOCK_EX)
            yield
        finally:
            os.close(folder)
    except AuthzError as error:
        give_up(*str(error).splitlines())
    except OSError as error:
        give_up(f"cannot write {path}: {os.strerror(error.errno or 0).lower()}")


def _replace(path: Path, content: bytes) -> None:
    """Replace the file atomically, keeping its mode and owner, so that a node never reads half of it."""
    path = path.resolve()
    descriptor, temporary = tempfile.mkstemp(dir=path.parent, prefix=f".{path.name}.")
    try:
        with os.fdopen(descriptor, "wb") as file:
            if path.exists():
                status = path.stat()
                os.fchmod(descriptor, status.st_mode)
                os.fchown(descriptor, status.st_uid, status.st_gid)
            file.write(content)
            file.flush()
            os.fsync(descriptor)
        Path(temporary).replace(path)
    finally:
        Path(temporary).unlink(missing_ok=True)
