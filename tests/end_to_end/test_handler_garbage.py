"""Under `crewlet up`, a handler's reference cycles are freed as soon as in a thread pool."""

import subprocess
import sys

import pytest

from crewlet import Client
from tests.end_to_end.harness import Company
from tests.end_to_end.test_web_hosts import cli

pytestmark = pytest.mark.real

HANDLER = """
import weakref

alive = weakref.WeakSet()

class Document:
    def __init__(self, children):
        self.children = [[self] for _ in range(children)]
        alive.add(self)

def parse(children):
    Document(children)
    return len(alive)

def plain(turn):
    return parse(int(turn.text))

async def coroutine(turn):
    return plain(turn)
"""
POOL = """
import sys
from concurrent.futures import ThreadPoolExecutor
import crewlet.node, leaky

with ThreadPoolExecutor(1) as pool:
    print(max(pool.submit(leaky.parse, int(sys.argv[1])).result() for _ in range(int(sys.argv[2]))))
"""


def company_with(handler):
    return f"{{name: Acme, roles: [{{name: dev, handler: {{{handler}}}}}]}}"


def check(company, children, turns):
    control = [sys.executable, "-c", POOL, str(children), str(turns)]
    in_a_pool = int(subprocess.check_output(control, cwd=company.file.parent))
    client = Client(company.data)
    most = max(int(client.request("dev", str(children))) for _ in range(turns))
    assert most <= in_a_pool + 2  # a collection can fall just before or after a turn


@pytest.fixture(autouse=True)
def _handler(tmp_path):
    (tmp_path / "leaky.py").write_text(HANDLER)


@pytest.mark.parametrize("function", ["plain", "coroutine"])
@pytest.mark.certifies(1723)
def test_small_cycles_do_not_pile_up(tmp_path, function):
    company = Company(tmp_path, company_with(f"python: 'leaky:{function}'"))
    with company.running():
        check(company, children=3, turns=300)


@pytest.mark.quick
@pytest.mark.certifies(1723)
def test_cycles_that_grow_old_within_a_turn_do_not_pile_up(tmp_path):
    company = Company(tmp_path, company_with("python: 'leaky:plain'"))
    with company.running():
        check(company, children=30_000, turns=20)


def test_that_holds_for_a_handler_that_a_revision_adds(tmp_path):
    company = Company(tmp_path, company_with("command: [cat]"))
    with company.running() as node:
        company.file.write_text(company_with("python: 'leaky:plain'"))
        cli(node, "apply", str(company.file))
        check(company, children=30_000, turns=20)
