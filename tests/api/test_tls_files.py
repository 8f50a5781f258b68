"""Validation of a listener's certificate files, and its error messages."""

from __future__ import annotations

from datetime import UTC, datetime
from pathlib import Path

import pytest
import trustme
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    PrivateFormat,
    load_pem_private_key,
)

from ringward.api.tls import Identity
from ringward.model.errors import Misconfigured
from tests.support.certificates import Files, issue


@pytest.fixture
def ca() -> trustme.CA:
    return trustme.CA()


@pytest.fixture
def files(tmp_path: Path, ca: trustme.CA) -> Files:
    files = Files(tmp_path)
    files.write(issue(ca))
    files.client_ca.write_bytes(ca.cert_pem.bytes())
    return files


def complaint(files: Files) -> str:
    with pytest.raises(Misconfigured) as refused:
        Identity.read(files.settings(asks_clients=True))
    return str(refused.value)


def test_valid_files_are_read(files: Files, ca: trustme.CA) -> None:
    identity = Identity.read(files.settings(asks_clients=True))
    assert (identity.cert, identity.key) == (files.cert.read_bytes(), files.key.read_bytes())
    assert identity.client_ca == ca.cert_pem.bytes()
    assert Identity.read(files.settings()).client_ca is None


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_files_may_have_a_byte_order_mark(files: Files, encoding: str) -> None:
    plain = Identity.read(files.settings(asks_clients=True))
    for path in (files.cert, files.key, files.client_ca):
        path.write_bytes(path.read_text(encoding="ascii").encode(encoding))
    assert Identity.read(files.settings(asks_clients=True)) == plain


def test_the_repr_shows_no_key(files: Files) -> None:
    assert "PRIVATE" not in repr(Identity.read(files.settings()))


@pytest.mark.parametrize("name", ["cert", "key", "client_ca"])
def test_missing_or_invalid_file_is_named_in_the_error(files: Files, name: str) -> None:
    path: Path = getattr(files, name)
    path.write_bytes(b"nonsense")
    assert complaint(files).startswith(f"{path} holds no ")
    path.write_bytes(b"")
    assert complaint(files).startswith(f"{path} holds no ")
    path.write_bytes(b"x" * 2_000_000)
    assert complaint(files).startswith(f"{path} is longer than ")
    path.unlink()
    assert complaint(files) == f"cannot read {path}: no such file or directory"
    path.mkdir()
    assert complaint(files) == f"cannot read {path}: is a directory"


def test_a_key_of_another_certificate_is_refused(files: Files, ca: trustme.CA) -> None:
    files.key.write_bytes(issue(ca).private_key_pem.bytes())
    assert complaint(files) == f"the key {files.key} does not belong to the certificate {files.cert}"


def test_an_encrypted_key_is_refused_and_no_password_asked_for(files: Files) -> None:
    key = load_pem_private_key(files.key.read_bytes(), None)
    locked = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, BestAvailableEncryption(b"hush"))
    files.key.write_bytes(locked)
    assert complaint(files).startswith(f"the key {files.key} is encrypted")


def test_swapped_certificate_and_key_are_rejected(files: Files) -> None:
    cert, key = files.cert.read_bytes(), files.key.read_bytes()
    files.cert.write_bytes(key)
    files.key.write_bytes(cert)
    assert complaint(files) == f"{files.cert} holds no certificate in PEM form"


def test_expired_certificate_is_read_and_reported_as_expired(files: Files, ca: trustme.CA) -> None:
    expired = datetime(2020, 1, 1, tzinfo=UTC)
    files.write(issue(ca, expires=expired))
    assert Identity.read(files.settings()).expires == expired
