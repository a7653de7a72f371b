"""Three clients spend at once on a real server."""

import asyncio
import random
from contextlib import AsyncExitStack

import pytest

from actors.system import SystemClock
from tests.broker.real import serving
from tests.features.spending.spending import COMPANY, MOST, budgets_on, spend_all

pytestmark = pytest.mark.real


@pytest.mark.parametrize("killed", [False, pytest.param(True, marks=pytest.mark.long)])
@pytest.mark.certifies(354)
def test_three_nodes_never_pass_a_budget_on_a_real_server(tmp_path, killed) -> None:
    async def main() -> None:
        clock = SystemClock()
        async with serving(tmp_path) as real, AsyncExitStack() as stack:
            nodes = []
            for name in ("n1", "n2", "n3"):
                client = real.client(name)
                await client.start()
                stack.push_async_callback(client.stop)
                nodes.append(budgets_on(client.store, clock))
            call_s = 2.0 if killed else 0.02
            work = asyncio.create_task(spend_all(nodes, clock, random.Random(1), call_s=call_s))
            if killed:
                while not (await nodes[0].usages(COMPANY.budgets[:1]))[0].spent:
                    await asyncio.sleep(0.01)
                await real.restart()
            spent = await asyncio.wait_for(work, 300)
            await asyncio.gather(*(node.close() for node in nodes))
            (usage,) = await nodes[0].usages(COMPANY.budgets[:1])
            assert usage.spent - usage.lapsed == spent.total()
            assert usage.spent > 3000 - MOST

    asyncio.run(main())
