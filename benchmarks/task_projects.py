"""Three projects with real packages, and a registry on loopback that counts what it sends."""

import json
import os
import shlex
import subprocess
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread
from typing import Final

HOST: Final = "127.0.0.2"
"""A sandbox takes 127.0.0.1 for its own loopback, and does not ask the gateway for it."""

WHEELS: Final = ("pytest==8.3.4", "requests==2.32.3")
TARBALLS: Final = {"lodash": "4.17.21", "dayjs": "1.11.13", "typescript": "5.6.3"}


@dataclass(frozen=True)
class Project:
    """`download` fills the registry, and `lock` writes the project's lock file."""

    files: Mapping[str, str]
    download: str
    lock: str
    setup: str
    check: str
    items: int = 10


def projects(url: str) -> dict[str, Project]:
    test = {"test_app.py": "import requests\n\ndef test_ok():\n    assert requests.codes.ok\n"}
    python = shlex.quote(os.path.realpath(sys.executable))
    wheels = shlex.join([sys.executable, "-m", "pip", "download", "--only-binary=:all:", *WHEELS])
    pytest = ".venv/bin/python -m pytest -q"
    pyproject = (
        f'[project]\nname = "app"\nversion = "1"\ndependencies = {json.dumps(WHEELS)}\n'
        f'[tool.uv]\nindex-url = "{url}/"\nenvironments = ["sys_platform == \'linux\'"]\n'
    )
    requirements = "\n".join([f"--index-url {url}/", f"--trusted-host {HOST}", *WHEELS])
    pip = ".venv/bin/pip install -q --disable-pip-version-check -r requirements.txt"
    packages = {name: f"{url}/{name}-{version}.tgz" for name, version in TARBALLS.items()}
    return {
        "pip": Project(
            {**test, "requirements.txt": requirements},
            download=wheels,
            lock="true",
            setup=f"{python} -m venv .venv && {pip}",
            check=pytest,
            items=4,  # each takes several times as long as with the others
        ),
        "uv": Project(
            {**test, "pyproject.toml": pyproject},
            download=wheels,
            lock=f"uv lock --python {python}",
            setup=f"uv sync -q --frozen --python {python}",
            check=pytest,
        ),
        "npm": Project(
            {
                "package.json": json.dumps({"dependencies": packages}),
                ".npmrc": f"registry={url}\naudit=false\nfund=false\nupdate-notifier=false\n",
                "app.test.js": "require('node:assert').equal(require('lodash').add(2, 2), 4);\n",
            },
            download="npm pack " + " ".join(map("@".join, TARBALLS.items())),
            lock="npm install --package-lock-only",
            setup="npm ci",
            check="node --test",
        ),
    }


def sh(folder: Path, script: str, env: Mapping[str, str] | None = None) -> None:
    argv = ["bash", "-ec", script]
    done = subprocess.run(argv, cwd=folder, env=env, capture_output=True, text=True, check=False)
    if done.returncode:
        raise RuntimeError(f"`{script}` failed: {' '.join(done.stderr.split())[-300:]}")


class Registry(ThreadingHTTPServer):
    """Serves the files of a folder, and a page of links for each name, with PyPI's cache times."""

    def __init__(self, folder: Path) -> None:
        super().__init__((HOST, 0), _Files)
        self.folder = folder
        self.address = f"{HOST}:{self.server_port}"
        self.sent: list[int] = []


class _Files(BaseHTTPRequestHandler):
    server: Registry

    def do_HEAD(self) -> bytes:
        path = self.server.folder / Path(self.path).name
        if is_file := path.is_file():
            body = path.read_bytes()
        else:
            start = path.name.replace("-", "_") + "-"
            names = (
                one.name for one in path.parent.iterdir() if one.name.lower().startswith(start)
            )
            body = "".join(f'<a href="/{name}">{name}</a>' for name in names).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/octet-stream" if is_file else "text/html")
        self.send_header("Cache-Control", f"public, max-age={365_000_000 if is_file else 600}")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        return body

    def do_GET(self) -> None:
        body = self.do_HEAD()
        self.server.sent.append(len(body))
        self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:
        pass


@contextmanager
def serving(folder: Path) -> Iterator[Registry]:
    with Registry(folder) as registry:
        Thread(target=registry.serve_forever, daemon=True).start()
        try:
            yield registry
        finally:
            registry.shutdown()
