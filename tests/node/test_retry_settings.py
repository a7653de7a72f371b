"""The `retry` block of the company file, on a node in virtual time."""

import asyncio
import itertools

import pytest

from crewlet import Defer, Misconfigured, Nak, Node, Turn
from crewlet.company import check_text, parse_company
from crewlet.turns.contract.outcomes import written
from tests.node.operated import Operated
from tests.node.test_wrong_setup import Seat, on_a_node

pytestmark = pytest.mark.slow


def company(retry: str) -> str:
    return f"name: Acme\nroles: [{{name: Dev, handle: dev, retry: {retry}}}]\n"


@pytest.mark.field("G5")
def test_each_key_is_inherited_on_its_own() -> None:
    loaded = parse_company(
        "name: A\nretry: {attempts: 5, most_s: 100}\nroles: [name: a]\nunits:\n"
        "  - {name: U, retry: {first_s: 7}, roles: [{name: b, retry: {attempts: 2}}],\n"
        "     units: [{name: V, roles: [name: c, {name: d, retry: {first_s: 500}}]}]}\n"
    )
    policies = [seat.retry for seat in loaded.seats]
    found = [(one.attempts, one.backoff.first_s, one.backoff.longest_s) for one in policies]
    assert found == [(5, 1, 100), (2, 7, 100), (5, 7, 100), (5, 500, 500)]


@pytest.mark.parametrize("retry", ["{attempts: 0}", "{first_s: 9, most_s: 3}", "{tries: 3}"])
def test_a_wrong_retry_block_is_refused(retry: str) -> None:
    assert len(check_text(company(retry))) == 1


@pytest.mark.field("G5")
@pytest.mark.parametrize("attempts", [1, 4, 40])
def test_attempts_waits_and_headroom_follow_the_policy(attempts: int) -> None:
    seen = []

    async def failing(turn: Turn) -> Nak:
        seen.append((asyncio.get_running_loop().time(), turn.headroom))
        return Nak("no")

    async def test(node: Node) -> None:
        await node.send("dev", "task")
        await asyncio.sleep(4 * attempts + 10)
        times, headrooms = zip(*seen, strict=True)
        assert headrooms == tuple(reversed(range(attempts)))
        waits = [round(b - a) for a, b in itertools.pairwise(times)]
        assert waits == ([2] + [3] * attempts)[: attempts - 1]
        (dead,) = await node.broker.dead_letters(10)
        assert (dead.deliveries, dead.reason) == (attempts, "no")

    on_a_node(failing, test, company(f"{{attempts: {attempts}, first_s: 2, most_s: 3}}"))


@pytest.mark.field("G5")
@pytest.mark.parametrize(("outcome", "turns"), [(Nak("no", retry=False), 1), (Defer("no"), 3)])
def test_a_final_nak_is_not_retried_and_a_handlers_defer_counts(outcome, turns: int) -> None:
    seat = Seat(outcome)

    async def test(node: Node) -> None:
        await node.send("dev", "task")
        await asyncio.sleep(60)
        assert (len(seat.tried), len(await node.broker.dead_letters(10))) == (turns, 1)

    on_a_node(seat, test, company("{attempts: 3}"))


def test_a_command_can_state_a_final_nak() -> None:
    assert written(b'{"type": "nak", "reason": "no", "retry": false}', "") == Nak("no", False)


def test_holds_do_not_use_up_a_single_attempt() -> None:
    seat = Seat(Misconfigured("no key"))

    async def slow(turn: Turn):
        await asyncio.sleep(1)
        return await seat(turn)

    async def test(node: Node) -> None:
        for n in range(20):
            await node.send("dev", f"task {n}")
        await asyncio.sleep(3)
        seat.failure = None
        await asyncio.sleep(8)
        await Operated(node).ask("seat.pause", handle="dev")
        await asyncio.sleep(3)
        assert 0 < len(seat.worked) < 20
        await Operated(node).ask("seat.resume", handle="dev")
        await asyncio.sleep(30)
        assert seat.worked == [(f"task {n}", 1) for n in range(20)]

    on_a_node(slow, test, company("{attempts: 1}"))


@pytest.mark.field("G5")
def test_an_applied_revision_changes_the_policy_of_a_waiting_message() -> None:
    seat = Seat(Nak("no"))

    async def test(node: Node) -> None:
        await node.send("dev", "task")
        await asyncio.sleep(5)
        await Operated(node).one("apply", text=company("{attempts: 4, first_s: 1, most_s: 1}"))
        await asyncio.sleep(60)
        assert [round(b - a) for a, b in itertools.pairwise(seat.tried)] == [20, 1, 1]
        assert len(await node.broker.dead_letters(10)) == 1

    on_a_node(seat, test, company("{attempts: 2, first_s: 20}"))
