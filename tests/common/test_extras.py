"""Advice on installing names this installation, and never the other crewlet on PyPI."""

import re
import shlex
import sys
from importlib import metadata
from pathlib import Path

import pytest

from crewlet.common import extras

ROOT = Path(__file__).parents[2]


@pytest.mark.parametrize(
    ("extra", "package"),
    [
        ("agents", "anthropic"),
        ("nkeys", "nkeys"),
        ("oidc", "authlib"),
        ("otel", "opentelemetry-sdk"),
        ("search", "onnxruntime"),
    ],
)
def test_an_extra_is_installed_by_the_names_of_its_packages(extra, package):
    names = [re.split(r"[<>=\[]", word)[0] for word in shlex.split(extras.extra_command(extra))]
    assert package in names
    assert "crewlet" not in names


def test_an_environment_of_pipx_is_changed_through_pipx(tmp_path, monkeypatch):
    (tmp_path / "pipx_metadata.json").touch()
    monkeypatch.setattr(sys, "prefix", str(tmp_path))
    assert extras.extra_command("nkeys") == f"pipx runpip {tmp_path.name} install nkeys"


def test_an_environment_without_pip_is_changed_through_uv(monkeypatch):
    monkeypatch.setattr(extras, "find_spec", lambda name: None)
    monkeypatch.setattr(sys, "executable", "/my tools/python")
    assert extras.extra_command("nkeys") == "uv pip install --python '/my tools/python' nkeys"


def test_a_checkout_that_is_not_installed_is_named_by_its_path(monkeypatch):
    def not_installed(name):
        raise metadata.PackageNotFoundError(name)

    monkeypatch.setattr(metadata, "requires", not_installed)
    folder = Path(extras.__file__).parents[2]
    assert shlex.split(extras.extra_command("otel"))[-1] == f"{folder}[otel]"


@pytest.mark.quick
def test_no_message_asks_an_index_for_crewlet():
    advice = re.compile(r"""install ['"]?crewlet\[""")
    files = (ROOT / "crewlet").rglob("*.py")
    assert [file.name for file in files if advice.search(file.read_text())] == []
