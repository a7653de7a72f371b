"""The dashboard's files: vendored libraries, imports, the CSP's rules and the wheel."""

import configparser
import hashlib
import json
import re
import shutil
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

from crewlet.web.api import static

ROOT = Path(__file__).parents[3]

MARKUP_FROM_TEXT = re.compile(
    r"(inner|outer)HTML|insertAdjacentHTML|dangerouslySet|document\.write|srcdoc"
    r"|\beval\(|new Function|createContextualFragment|DOMParser"
)
IMPORT = re.compile(r"""\b(?:from|import) ["']([^"']+\.js)["']""")


def scripts() -> list[Path]:
    return [path for path in static.ROOT.rglob("*.js") if path.parent.name != "vendor"]


def test_vendored_files_are_those_of_the_manifest():
    vendor = static.ROOT / "vendor"
    manifest = json.loads((vendor / "manifest.json").read_text())
    licences = {name for entry in manifest.values() for name in entry["licence_files"]}
    types = {name.replace(".js", ".d.ts") for name in manifest if name.endswith(".js")}
    assert {path.name for path in vendor.iterdir()} == {
        *manifest,
        *licences,
        *types,
        "manifest.json",
    }
    for name, entry in manifest.items():
        assert hashlib.sha256((vendor / name).read_bytes()).hexdigest() == entry["sha256"], name
        assert re.fullmatch(r"\d+\.\d+\.\d+", entry["version"])
        assert entry["licence"]
        assert entry["licence_files"]


@pytest.mark.certifies(440)
def test_no_script_turns_text_into_markup_or_code():
    assert len(scripts()) > 15
    assert [path.name for path in scripts() if MARKUP_FROM_TEXT.search(path.read_text())] == []


def test_the_page_has_nothing_inline_and_loads_nothing_from_elsewhere():
    index = (static.ROOT / "index.html").read_text()
    assert not re.search(r"<style|\s(style|on\w+)=|<script(?![^>]*\ssrc=)", index)
    for name in re.findall(r'(?:src|href)="([^"]+)"', index):
        assert (static.ROOT.parent / name).is_file(), name
    for sheet in static.ROOT.rglob("*.css"):
        assert "@import" not in sheet.read_text(), sheet.name
        for name in re.findall(r"url\(\"?(.*?)\"?\)", sheet.read_text()):
            assert (sheet.parent / name).is_file(), name


def test_only_the_tokens_name_colours():
    for sheet in static.ROOT.rglob("*.css"):
        if sheet.name != "tokens.css" and sheet.parent.name != "vendor":
            assert not re.findall(r"#(?!0000\b)[0-9a-f]{3,8}\b|rgba?\(", sheet.read_text()), sheet


def test_every_icon_exists():
    known = set(re.findall(r'"([a-z-]+)":', (static.ROOT / "vendor" / "lucide.js").read_text()))
    named = re.compile(r'(?:Icon} name=|\bicon(?:=|: | = ))"([a-z-]+)"')
    assert {name for path in scripts() for name in named.findall(path.read_text())} <= known


def test_every_import_and_every_route_has_its_file():
    for path in scripts():
        for name in IMPORT.findall(path.read_text()):
            assert (path.parent / name).is_file(), f"{path.name}: {name}"
    for page in re.findall(r'file: "(.+?)"', (static.ROOT / "routes.js").read_text()):
        assert "export default" in (static.ROOT / "pages" / f"{page}.js").read_text(), page


def test_the_package_data_names_every_file():
    setup = configparser.ConfigParser(interpolation=None)
    setup.read(ROOT / "setup.cfg")
    patterns = setup["options.package_data"]["crewlet"].split()
    named = {path for pattern in patterns for path in (ROOT / "crewlet").glob(pattern)}
    assert {path for path in static.ROOT.rglob("*") if path.is_file()} - named == set()


@pytest.mark.long
def test_the_wheel_has_every_file(tmp_path):
    for name in ("setup.cfg", "pyproject.toml", "README.md", "LICENSE"):
        shutil.copy(ROOT / name, tmp_path)
    for name in ("crewlet", "actors"):
        shutil.copytree(ROOT / name, tmp_path / name, ignore=shutil.ignore_patterns("__pycache__"))
    build = [sys.executable, "-m", "pip", "wheel", "--quiet", "--no-deps", "-w", "dist", "."]
    subprocess.run(build, cwd=tmp_path, check=True)
    with zipfile.ZipFile(next((tmp_path / "dist").glob("*.whl"))) as wheel:
        packed = set(wheel.namelist())
    files = {str(path.relative_to(ROOT)) for path in static.ROOT.rglob("*") if path.is_file()}
    assert files - packed == set()
