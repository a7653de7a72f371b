"""All scripts of a file share one server. Hypothesis keeps no state between runs."""

import asyncio
from collections.abc import Iterator
from typing import Final

import pytest

from tests.broker.differential.differ import Bench
from tests.broker.differential.servers import MortalServer
from tests.broker.differential.worlds import Real

SLOW_ONCE: Final = 5
"""How many of a file's hundreds of scripts may show a difference that does not repeat."""


@pytest.fixture(scope="module")
def real(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Real]:
    """The real server, for tests that do not need the bench."""
    server = MortalServer(tmp_path_factory.mktemp("differential"))
    server.start()
    yield Real(server)
    server.stop()


@pytest.fixture(scope="module")
def bench(real: Real) -> Iterator[Bench]:
    """The bench that runs scripts on both brokers."""
    with asyncio.Runner() as runner:
        bench = Bench(runner, real)
        yield bench
    assert len(bench.once) <= SLOW_ONCE, "\n".join(bench.once)
