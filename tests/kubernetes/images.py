"""Writes the images of the test cluster: ours, and others that add a layer to it. No further one can be pulled."""

import hashlib
import io
import json
import tarfile
from pathlib import Path

from ringward.version import installed_version
from tests.support.image import image_archive
from tests.support.releases import source_of

PREVIOUS = "0.9.0"
"""The release of the image ``ringward:previous``, which runs its source with today's libraries, on grpcio."""

_OLD_MAIN = "import sys; sys.path.insert(0, '/old/src'); from ringward.cli.main import main; main()"


def write_images(path):
    """Write all images into one archive in Docker's format."""
    variants = {
        "example/application:1": (["tini", "--", "sleep", "infinity"], {}),
        "example/sql-proxy:1": (["python", "/proxy.py"], {"proxy.py": Path(__file__).with_name("sql_proxy.py")}),
        "ringward:previous": (["tini", "--", "python", "-c", _OLD_MAIN], {"old": source_of(PREVIOUS)}),
    }
    with tarfile.open(image_archive()) as ours, tarfile.open(path, "w") as archive:
        (manifest,) = json.load(ours.extractfile("manifest.json"))
        for name in (manifest["Config"], *manifest["Layers"]):
            archive.addfile(ours.getmember(name), ours.extractfile(name))
        manifests = [manifest | {"RepoTags": [f"ringward:{installed_version()}"]}]
        for tag, (entrypoint, files) in variants.items():
            layer = _add(archive, _layer(files))
            config = json.load(ours.extractfile(manifest["Config"]))
            config["config"] |= {"Entrypoint": entrypoint, "Cmd": []}
            # A node refuses a variable that it does not know.
            config["config"]["Env"] = [it for it in config["config"]["Env"] if not it.startswith("RINGWARD_")]
            config["rootfs"]["diff_ids"].append(f"sha256:{layer}")
            name = _add(archive, json.dumps(config).encode())
            manifests.append({"Config": name, "RepoTags": [tag], "Layers": [*manifest["Layers"], layer]})
        _add(archive, json.dumps(manifests).encode(), "manifest.json")


def _layer(files):
    content = io.BytesIO()
    with tarfile.open(fileobj=content, mode="w") as layer:
        for name, source in files.items():
            layer.add(source, name, filter=lambda it: None if it.name.endswith(("__pycache__", "/tests")) else it)
    return content.getvalue()


def _add(archive, content, name=""):
    """Add a file, by default under its digest, and return its name."""
    info = tarfile.TarInfo(name or hashlib.sha256(content).hexdigest())
    info.size = len(content)
    archive.addfile(info, io.BytesIO(content))
    return info.name
