"""Full garbage collections run on a timer, and a turn leaves nothing for them."""

import asyncio
import gc
import weakref

import pytest

from crewlet.company import parse_company
from crewlet.node.garbage import EVERY_S, NEVER, YOUNG, collected_seldom, thresholds_for
from crewlet.testing import run_virtual
from crewlet.turns.context import node_context
from tests.turns.durable.shop import play


def full() -> int:
    """Return the number of full collections so far."""
    return int(gc.get_stats()[2]["collections"])


class Cycle:
    def __init__(self) -> None:
        self.me = self


def test_many_new_objects_trigger_no_full_collection() -> None:
    async def main() -> None:
        async with collected_seldom():
            began, kept = full(), []
            for _ in range(40):
                kept.append([[number] for number in range(20_000)])
            assert full() == began
            gc.collect(0)  # a collection inside the next line would age one of its cycles
            young = [weakref.ref(Cycle()) for _ in range(100)]
            made = [[number] for number in range(2 * YOUNG[0])]
            assert all(ref() is None for ref in young)
            del made, kept

    run_virtual(main, seed=1)


def test_an_old_cycle_is_collected_by_the_timer() -> None:
    async def main() -> None:
        async with collected_seldom():
            cycle = Cycle()
            gc.collect(1)
            old = weakref.ref(cycle)
            del cycle
            await asyncio.sleep(EVERY_S - 1)
            assert old() is not None
            began = full()
            await asyncio.sleep(2)
            assert old() is None and full() == began + 1

    run_virtual(main, seed=1)


@pytest.mark.parametrize(
    ("more", "is_seldom"),
    [
        ("", True),
        ("handler: {command: [cat]}", True),
        ("handler: {python: 'desk:turn'}", False),
        ("integrations: {jira: {secret: '${S}', lookup: 'desk:look'}}", False),
    ],
)
def test_only_a_users_code_gets_frequent_collections(more, is_seldom):
    company = parse_company(f"name: Acme\nroles: [{{name: dev}}]\n{more}", env={"S": "s" * 32})
    assert (thresholds_for(company) == (*YOUNG, NEVER)) == is_seldom


def test_the_previous_gc_settings_are_restored() -> None:
    async def main() -> None:
        before = gc.get_threshold()
        try:
            async with collected_seldom():
                assert gc.get_threshold() == (*YOUNG, NEVER)
                raise ValueError
        except ValueError:
            assert gc.get_threshold() == before and gc.get_freeze_count() == 0

    run_virtual(main, seed=1)


@pytest.mark.certifies(4050)
def test_a_finished_turn_is_freed_without_a_collection() -> None:
    made = []

    async def handler(shop, turn):
        shop.turns.clear()
        made.extend(map(weakref.ref, (node_context(turn), asyncio.current_task())))

    async def test(shop):
        gc.disable()
        try:
            for number in range(3):
                await shop.far.request("dev", "hello", id=str(number))
            await asyncio.sleep(10)
            assert [ref() for ref in made[:4]] == [None] * 4
        finally:
            gc.enable()

    play(handler, test)
