"""What pyproject.toml cannot say: where the packages are, and the compiled parts, which are optional."""

import os
import sys
from pathlib import Path

from setuptools import find_namespace_packages, setup
from setuptools_rust import Binding, RustExtension

# Some packages of ringward are folders at the root, and src/ringward links to them. A clone made without symbolic
# links, or an unpacked ZIP file, has text files or nothing in their place; then these are taken from the root.
# ringward.sdk is the source of the distribution ringward-client, so that neither has to depend on the other.
at_root = {path.parent.name for path in Path().glob("*/__init__.py")} - {"helm", "tests"} | {"examples"}
folders = {name: name for name in sorted(at_root)} | {"sdk": "sdk/python/ringward_client"}
unlinked = {name: folder for name, folder in folders.items() if not Path("src/ringward", name).is_dir()}
packages = find_namespace_packages("src")
for name, folder in unlinked.items():
    if os.path.isdir(folder):
        packages += [f"ringward.{name}", *(f"ringward.{name}.{each}" for each in find_namespace_packages(folder))]
for name in ("cli", "engine", "sdk"):
    if f"ringward.{name}" not in packages:
        sys.exit(f"error: the sources are incomplete: neither {name}/ nor src/ringward/{name}/ exists")

# The native transport. Where Rust is missing or too old the package is installed without it, and grpcio serves gRPC.
# RINGWARD_NATIVE=0 leaves it out, which saves a minute; RINGWARD_NATIVE=1 fails where it cannot be built.
wanted = os.environ.get("RINGWARD_NATIVE", "auto")
native = RustExtension(
    "ringward._native",
    path="native/Cargo.toml",
    binding=Binding.PyO3,
    args=["--locked"],
    features=["extension-module"],
    debug=False,
    optional=wanted != "1",
)

setup(
    packages=packages,
    package_dir={"": "src", **{f"ringward.{name}": folder for name, folder in unlinked.items()}},
    rust_extensions=[] if wanted == "0" else [native],
)
