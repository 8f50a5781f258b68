"""The rules for readable code in CONTRIBUTING.md, as far as a program can check them and ruff doesn't.

``make check`` runs this file. Its name keeps it out of the other runs of pytest.
"""

from __future__ import annotations

import ast
import gc
import re
from collections import defaultdict
from graphlib import TopologicalSorter
from pathlib import Path

import pytest

import ringward_client

ROOT = Path(__file__).parents[1]
CLIENT = ROOT / "sdk/python/ringward_client"
FOLDERS = [*(ROOT / name for name in ("bench", "cluster", "engine", "helm", "proto", "src", "storage")), CLIENT]
MAX_MODULES = 22  # about twenty


@pytest.fixture(scope="module")
def modules():
    """The syntax tree of each module that is not generated."""
    paths = [path for folder in FOLDERS for path in folder.rglob("*.py")]
    written = [path for path in paths if not path.stem.endswith("_pb2")]
    gc.disable()  # the trees live to the end, and visiting them takes longer than parsing them
    return {path: ast.parse(path.read_text("utf-8")) for path in written}


@pytest.fixture(scope="module")
def packages(modules):
    """The modules in the folder of each package, without its ``__init__.py``."""
    found = defaultdict(list)
    for path in modules:
        if not path.name.startswith("__") and path.with_name("__init__.py") in modules:
            found[path.parent].append(path)
    return found


def test_each_package_of_several_modules_has_a_map(modules, packages):
    maps = {folder: ast.get_docstring(modules[folder / "__init__.py"]) or "" for folder in packages}
    assert [folder for folder, text in maps.items() if len(packages[folder]) > 1 and "Start" not in text] == []


def test_maps_name_only_modules_that_exist(modules):
    known = [path.as_posix() for path in (*modules, *ROOT.glob("tests/**/*.py"))]
    wrong = []
    for path, tree in modules.items():
        if path.name == "__init__.py":
            named = re.findall(r"\b[a-z][\w/]*\.py\b", ast.get_docstring(tree) or "")
            named = [name for name in named if name != "manage.py"]  # of a Django project
            wrong += [f"{path}: {name}" for name in named if not any(each.endswith(f"/{name}") for each in known)]
    assert wrong == []


def test_a_folder_of_the_server_has_about_twenty_modules_at_most(packages):
    """Applications import the client's modules by their paths, so those can't be regrouped."""
    large = [folder for folder, paths in packages.items() if len(paths) > MAX_MODULES]
    assert [folder for folder in large if not folder.is_relative_to(CLIENT)] == []


def test_no_two_classes_share_a_name(modules):
    places = defaultdict(list)
    for path, tree in modules.items():
        for name in (node.name for node in tree.body if isinstance(node, ast.ClassDef)):
            mirrors_the_server = path.is_relative_to(CLIENT) and name in ringward_client.__all__
            is_named_by_django = path.is_relative_to(CLIENT / "migrations")
            if not (mirrors_the_server or is_named_by_django):
                places[name.lstrip("_")].append(path)
    assert {name: paths for name, paths in places.items() if len(paths) > 1} == {}


def test_the_server_has_at_most_six_context_variables(modules):
    """The state of a call belongs in ``CurrentCall``."""
    nodes = (node for path, tree in modules.items() if not path.is_relative_to(CLIENT) for node in ast.walk(tree))
    names = [node.func.id for node in nodes if isinstance(node, ast.Call) and isinstance(node.func, ast.Name)]
    assert 0 < names.count("ContextVar") <= 6


def test_only_a_swap_assigns_several_values_at_once(modules):
    packed = []
    for path, tree in modules.items():
        for node in ast.walk(tree):
            match node:
                case ast.Assign(targets=[ast.Tuple(elts=targets)], value=ast.Tuple(elts=values)):
                    if sorted(map(ast.unparse, targets)) != sorted(map(ast.unparse, values)):
                        packed.append(f"{path}:{node.lineno}")
    assert packed == []


def test_the_modules_of_the_crate_have_no_import_cycle():
    """The files in a module's folder count as that module."""
    source = ROOT / "native/src"
    imports = defaultdict(set)
    for path in source.rglob("*.rs"):
        module = path.relative_to(source).parts[0].removesuffix(".rs")
        imports[module] |= _rust_imports(path.read_text("utf-8")) - {module}
    assert "call" in imports["arrivals"]
    TopologicalSorter(imports).prepare()  # its error names the modules of a cycle


def test_rust_imports_are_found_in_paths_and_groups():
    text = """use crate::a::{x, y}; use super::b; use crate::{c::{x, y::{z}}, d as x,
        e::y}; fn x() { super::super::f::x(); } // crate::x"""
    assert _rust_imports(text) == {*"abcdef"}


def _rust_imports(text):
    """The first name of each path that follows ``crate::`` or ``super::``."""
    names = set()
    for name, group in re.findall(r"\b(?:(?:crate|super)::)+(?:(\w+)|(\{[^;]*))", re.sub(r"//.*", "", text)):
        for first in re.finditer(r"(?<=[{,])\s*(\w+)", group):
            before = group[: first.start()]
            if before.count("{") - before.count("}") == 1:
                names.add(first[1])
        names.add(name)
    return names - {""}
