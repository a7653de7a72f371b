"""An operator stops a running turn: the effect on a process, a coroutine and a thread."""

import asyncio
import time
from pathlib import Path

import pytest
from handler_turns import AT, a_turn, until

from crewlet.company import HandlerSpec
from crewlet.errors import TurnStopped
from crewlet.events import Trace
from crewlet.handlers import Handler, build_handler, wrap
from crewlet.turn import Ack, Outcome, Turn
from crewlet.turns.context import AskOrigin, NodeTurnContext
from crewlet.turns.running import RunningTurn, TurnRegistry

pytestmark = pytest.mark.certifies(147)


ASKER = AskOrigin(handle="dev", turn_id="t-1", work_key="", depth=0, chain=(), trace=Trace.root())


class Seat:
    """A turn with a node's context, which can be asked to stop."""

    def __init__(self) -> None:
        self.turns = TurnRegistry(1)
        self.turns.started(RunningTurn("t-1", "dev", "k", AT))

    @property
    def turn(self) -> Turn:
        return a_turn().at(NodeTurnContext(ASKER, None, self.turns))

    def stop(self) -> None:
        assert self.turns.stop_seat("dev", "ann")


async def stopped(handler: Handler, seat: Seat, started: Path | None = None) -> str:
    """Run the handler, stop it once it has started, and return the result."""
    call = asyncio.ensure_future(handler(seat.turn))
    if started is not None:
        await until(started.exists)
    else:
        await asyncio.sleep(0.05)
    seat.stop()
    with pytest.raises(TurnStopped) as raised:
        await call
    return str(raised.value)


def command(script: str) -> Handler:
    return build_handler(HandlerSpec(command=("/bin/sh", "-c", script), timeout_s=600))


@pytest.mark.real
def test_a_process_gets_sigterm_and_may_clean_up(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr("crewlet.agents.processes.process.TERM_GRACE_S", 30)
    up, clean = tmp_path / "up", tmp_path / "clean"
    script = f"trap 'touch {clean}; exit 0' TERM; touch {up}; while :; do sleep 0.05; done"
    assert asyncio.run(stopped(command(script), Seat(), up)) == "ann stopped this turn"
    assert clean.exists()


@pytest.mark.real
def test_a_process_that_ignores_sigterm_is_killed(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr("crewlet.agents.processes.process.TERM_GRACE_S", 0.2)
    up = tmp_path / "up"
    script = f"trap '' TERM; touch {up}; while :; do sleep 0.05; done"
    ended = asyncio.wait_for(stopped(command(script), Seat(), up), 60)
    assert asyncio.run(ended) == "ann stopped this turn"


@pytest.mark.real
def test_a_process_that_ended_first_has_its_own_outcome() -> None:
    async def main() -> Outcome:
        seat = Seat()
        outcome = await command("echo done")(seat.turn)
        seat.stop()
        return outcome

    assert asyncio.run(main()) == Ack("done")


@pytest.mark.real
def test_a_coroutine_ends_at_its_checkpoint() -> None:
    async def body(turn: Turn) -> str:
        while True:
            turn.checkpoint()
            await asyncio.sleep(0.01)

    assert asyncio.run(stopped(wrap(body, 30), Seat())) == "ann stopped this turn"


@pytest.mark.real
def test_a_thread_ends_at_its_checkpoint(tmp_path: Path) -> None:
    def body(turn: Turn) -> str:
        (tmp_path / "up").touch()
        while True:
            turn.checkpoint()
            time.sleep(0.01)

    assert asyncio.run(stopped(wrap(body, 30), Seat(), tmp_path / "up")) == "ann stopped this turn"


@pytest.mark.real
def test_a_coroutine_can_wait_for_the_stop() -> None:
    async def body(turn: Turn) -> str:
        await turn.stopping()
        turn.checkpoint()
        return "never"

    assert asyncio.run(stopped(wrap(body, 30), Seat())) == "ann stopped this turn"


@pytest.mark.real
def test_a_turn_outside_a_node_is_never_stopped() -> None:
    async def main() -> None:
        turn = a_turn()
        turn.checkpoint()
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0.05):
                await turn.stopping()

    asyncio.run(main())


def test_a_stop_is_requested_once_and_survives_a_resume() -> None:
    seat = Seat()
    seat.stop()
    assert not seat.turns.stop_seat("dev", "bob")
    seat.turns.allow_seat("dev")
    assert seat.turns.stopped_by("t-1") == "ann" and not seat.turns.is_seat_stopped("dev")
    seat.turns.ended("t-1", AT)
    assert seat.turns.stopped_by("t-1") == ""
