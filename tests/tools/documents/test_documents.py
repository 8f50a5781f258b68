"""Documents come from paths, file addresses and the web."""

from __future__ import annotations

import gzip
import select
import socket
import threading
import time
from collections.abc import Iterator
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest

from ringward.tools.documents import documents
from ringward.tools.documents.documents import SourceDocument, UnusableFile, read_beside, read_document


class Shelf(BaseHTTPRequestHandler):
    """Serves two texts, and answers of the kinds that go wrong."""

    def do_GET(self) -> None:
        texts = {"/a/file.yaml": b"schema: beside.perm", "/a/beside.perm": b"entity user {}", "/latin": b"\xe4"}
        texts["/authorization"] = self.headers.get("Authorization", "").encode()
        redirections = {
            "/moved": "/a/file.yaml",
            "/circle": "/circle",
            "/home": Path(__file__).as_uri(),
            "/ftp": f"ftp://{self.headers['Host']}/",
        }
        if self.path in redirections:
            self.send_response(302)
            self.send_header("Location", redirections[self.path])
            self.end_headers()
        elif self.path == "/broken":
            self.send_response(200)
            self.send_header("Content-Length", "10")
            self.end_headers()
            self.wfile.write(b"half")
        elif self.path == "/compressed":
            self.send_response(200)
            self.send_header("Content-Encoding", "gzip")
            self.end_headers()
            self.wfile.write(gzip.compress(b"#" * 1000))
        elif self.path in ("/silent", "/trickle"):
            self._never_finish(is_silent=self.path == "/silent")
        else:
            self.send_response(200 if self.path in texts else 404)
            self.end_headers()
            self.wfile.write(texts.get(self.path, b""))

    def _never_finish(self, *, is_silent: bool) -> None:
        """Until the client has had enough, or much later than it should have."""
        self.send_response(200)
        self.end_headers()
        with suppress(OSError):
            for _ in range(1000):
                time.sleep(0.01)
                if not is_silent:
                    self.wfile.write(b"x")
                elif select.select([self.connection], [], [], 0)[0]:
                    return

    def log_message(self, *_arguments: object) -> None:
        """Say nothing."""


@pytest.fixture
def web() -> Iterator[str]:
    with HTTPServer(("127.0.0.1", 0), Shelf) as server:
        thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01})
        thread.start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()
        thread.join()


def test_a_path_and_a_file_address_name_the_same_document(tmp_path: Path) -> None:
    path = tmp_path / "a b.yaml"
    path.write_text("\ufeffx: ü", encoding="utf-8")

    assert read_document(str(path)) == SourceDocument(str(path), "x: ü")
    assert read_document(path.as_uri()) == SourceDocument(str(path), "x: ü")


def test_a_document_and_its_siblings_are_read_over_http(web: str) -> None:
    document = read_document(f"{web}/a/file.yaml")
    assert document.text == "schema: beside.perm"
    assert read_beside(document, "beside.perm").text == "entity user {}"


def test_a_read_failure_is_reported_with_the_reason(tmp_path: Path, web: str) -> None:
    (tmp_path / "latin").write_bytes(b"\xe4")
    for source, reason in [
        (f"{tmp_path}/missing", "No such file or directory"),
        (str(tmp_path), "Is a directory"),
        (f"{tmp_path}/latin", "not UTF-8 text"),
        (f"{web}/latin", "not UTF-8 text"),
        (f"{web}/missing", "404 Not Found"),
        (f"{web}/broken", "4 bytes read, 6 more expected"),
        (f"{web}/circle", "Exceeded 30 redirects"),
        (f"{web}/home", "No connection adapters"),
        (f"{web}/ftp", "No connection adapters"),
        ("http://[x", "Invalid IPv6 URL"),
        ("file://x.yaml", "with three slashes"),
    ]:
        with pytest.raises(UnusableFile, match=reason):
            read_document(source)


def test_a_refused_connection_is_reported_in_plain_words() -> None:
    with socket.socket() as not_listening:
        not_listening.bind(("127.0.0.1", 0))
        with pytest.raises(UnusableFile, match=r"cannot read: \[\w+ \d+\] Connection refused$"):
            read_document(f"http://127.0.0.1:{not_listening.getsockname()[1]}/x")


def test_no_password_of_netrc_is_sent(web: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "netrc").write_text("default login ann password hush")
    monkeypatch.setenv("NETRC", str(tmp_path / "netrc"))
    assert read_document(f"{web}/authorization").text == ""


def test_the_size_limit_applies_after_decompression(web: str, monkeypatch: pytest.MonkeyPatch) -> None:
    assert read_document(f"{web}/compressed").text == "#" * 1000
    monkeypatch.setattr(documents, "MAX_DOCUMENT_BYTES", 100)
    with pytest.raises(UnusableFile, match="larger than"):
        read_document(f"{web}/compressed")


def test_a_redirection_is_followed(web: str) -> None:
    assert read_document(f"{web}/moved").text == "schema: beside.perm"


@pytest.mark.parametrize("page", ["silent", "trickle"])
def test_an_endless_response_is_aborted(page: str, web: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(documents, "_FETCH_TIMEOUT_S", 0.1)
    with pytest.raises(UnusableFile, match=r"no whole answer within 0\.1 s"):
        read_document(f"{web}/{page}")


def test_the_size_limit_applies_to_every_source(web: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(documents, "MAX_DOCUMENT_BYTES", 16)
    (tmp_path / "big").write_bytes(b"x" * 17)
    (tmp_path / "just").write_bytes(b"#" * 16)

    assert read_document(str(tmp_path / "just")).text == "#" * 16
    for source in (f"{tmp_path}/big", f"{web}/a/file.yaml", f"{web}/trickle"):
        with pytest.raises(UnusableFile, match="larger than"):
            read_document(source)


@pytest.mark.parametrize(
    ("page", "raw"),
    [
        ("https://gist.github.com/ann/12ab", "https://gist.githubusercontent.com/ann/12ab/raw/"),
        ("https://gist.github.com/ann/12ab/#file-x", "https://gist.githubusercontent.com/ann/12ab/raw/"),
        ("https://gist.github.com/ann/12ab/fe98", "https://gist.githubusercontent.com/ann/12ab/raw/fe98/"),
        ("https://gist.github.com/ann/12ab/raw/x.yaml", "https://gist.githubusercontent.com/ann/12ab/raw/x.yaml"),
        ("https://example.org/ann/12ab", "https://example.org/ann/12ab"),
    ],
)
def test_a_gist_url_resolves_to_its_raw_text(page: str, raw: str) -> None:
    assert documents._raw_address(page) == raw


@pytest.fixture
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The working folder, with a file in it, one above it, and a link to that."""
    for name in ("outside", "project/inside", "project/dir/-", "other/near"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(name)
    (tmp_path / "project/link").symlink_to(tmp_path / "outside")
    monkeypatch.chdir(tmp_path / "project")
    return tmp_path / "project"


@pytest.mark.usefixtures("project")
@pytest.mark.parametrize(
    ("place", "path", "text"),
    [
        ("dir/file.yaml", "../inside", "project/inside"),
        ("dir/file.yaml", "inside", "project/inside"),
        ("../other/file.yaml", "../other/near", "other/near"),
    ],
)
def test_a_named_file_is_below_the_folder_of_the_document_or_the_working_one(place: str, path: str, text: str) -> None:
    assert read_beside(SourceDocument(place, ""), path).text == text


@pytest.mark.parametrize("path", ["../../outside", "../dir/../../outside", "../link", "{}/inside", "file://{}/inside"])
def test_a_named_file_elsewhere_is_refused(project: Path, path: str) -> None:
    with pytest.raises(UnusableFile, match=r"must be a relative path|outside the working folder"):
        read_beside(SourceDocument("dir/file.yaml", ""), path.format(project))


@pytest.mark.parametrize("path", ["../inside", "{}/inside", "file://{}/inside", "file:{}/inside", " file:{}/inside"])
def test_a_document_from_the_web_names_no_local_file(project: Path, web: str, path: str) -> None:
    with pytest.raises(UnusableFile, match="must be a relative path"):
        read_beside(SourceDocument(f"{web}/a/file.yaml", ""), path.format(project))


def test_a_named_file_is_never_standard_input(project: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(project / "dir")
    assert read_beside(SourceDocument("file.yaml", ""), "-").text == "project/dir/-"
