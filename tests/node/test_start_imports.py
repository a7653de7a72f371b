"""Most of a start is spent on imports, so a node loads a large library only when it needs it."""

import subprocess
import sys
from importlib.util import find_spec

import pytest

UNUSED = (
    "httpx2",
    "markdown_it",
    "websockets.client",
    "uvicorn",
    "starlette",
    "crewlet.features.landing.checks.merging.controller",
)
PROGRAM = """
import asyncio, sys
from pathlib import Path
from crewlet import Node
from crewlet.company import parse_company

async def main():
    company = parse_company("{name: T, project: ENG, roles: [{name: dev}]}")
    async with Node(company, turn=lambda turn: "", data=Path(sys.argv[1]), web=False) as node:
        await node.request("dev", "Hello")

asyncio.run(main())
import crewlet.node.console.foreground
print(*sys.modules)
"""


@pytest.mark.real
@pytest.mark.quick
def test_a_node_with_a_python_handler_loads_no_library_for_models_forges_or_chats(tmp_path):
    assert all(map(find_spec, UNUSED))
    loaded = subprocess.check_output([sys.executable, "-c", PROGRAM, tmp_path], text=True).split()
    assert not set(UNUSED) & set(loaded)


UP = """
import sys
from crewlet.cli.entry import main

sys.argv = ["crewlet", "up", "broken.yaml"]
try:
    main()
finally:
    print(*sys.modules)
    import rich.text
    print("importable")
"""


@pytest.mark.quick
@pytest.mark.real
def test_up_loads_no_rich_and_leaves_it_to_handlers(tmp_path):
    (tmp_path / "broken.yaml").write_text("roles: 1")
    done = subprocess.run([sys.executable, "-c", UP], cwd=tmp_path, capture_output=True, text=True)
    loaded = done.stdout.split()
    assert {"structlog", "crewlet.node.node", "importable"} <= set(loaded), done.stderr
    assert "rich" not in loaded
