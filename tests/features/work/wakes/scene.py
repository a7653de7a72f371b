"""Nodes with a tracker and pages on one in-memory broker, in virtual time."""

import asyncio

from actors.system import run_virtual
from crewlet.events import types
from crewlet.features.work.tracker import arguments, operations, queries
from crewlet.features.work.tracker.reads import questions
from crewlet.framework.domains.parts import LogAccess
from crewlet.storage.statelog.envelope import OPERATOR, SEAT, Author
from tests.features.approvals.office import Office

COMPANY = """
name: Company T
units:
  - name: Workshop
    project: ENG
    space: eng
    lead: lead
    roles:
      - {name: Ada, kind: human, manages: [dev, ops]}
      - {name: Lead}
      - {name: Dev}
      - {name: Ops}
"""

ROOT = Author(name="root", role=OPERATOR)
ADA = Author(name="laptop", role=OPERATOR, seat="ada")


def seat(handle: str) -> Author:
    return Author(name=handle, role=SEAT, seat=handle)


async def done(scene, turn):
    return "done"


class Scene(Office):
    """Each write waits `wait_s` for the turns that it causes. `skips` has the router's reasons."""

    def __init__(self, company: str, handler) -> None:
        super().__init__(company, handler)
        self.skips: list[tuple[str, list[str]]] = []

    async def start(self, id: str) -> None:
        await super().start(id)
        self.nodes[-1].node.queue.add_listener(self._heard)

    def _heard(self, topic, event) -> None:
        if event.type == types.NOTIFICATION_SKIPPED:
            self.skips.append((event.value("reason", str, ""), event.value("recipients", list, [])))

    async def write(self, operation, args, by=ROOT, wait_s=5.0):
        node = self.first.node
        written = await operation(
            LogAccess(service=node.state_logs, company=node.company, by=by), args
        )
        await asyncio.sleep(wait_s)
        return written

    def new(self, by=ROOT, wait_s=5.0, **fields):
        return self.write(operations.create, arguments.Create(title="Fix it", **fields), by, wait_s)

    def set(self, key="ENG-1", by=ROOT, wait_s=5.0, **fields):
        return self.write(operations.update, arguments.Update(key=key, **fields), by, wait_s)

    def comment(self, text, key="ENG-1", by=ROOT, wait_s=5.0, **fields):
        args = arguments.Comment(key=key, text=text, **fields)
        return self.write(operations.comment, args, by, wait_s)

    async def item(self, key="ENG-1"):
        service = self.first.node.state_logs
        return (await service.read(questions.SHOW, queries.Show(key=key), surface="operator")).value

    def woken(self) -> list[tuple[str, str]]:
        """Return the seat and the reason of each turn since the last call."""
        turns, self.turns = self.turns, []
        return sorted((turn.seat.handle, turn.events[-1].metadata["reason"]) for turn in turns)


def in_scene(test, handler=done, *, more: str = "", company: str = COMPANY, nodes=("n1",)) -> None:
    async def main() -> None:
        scene = Scene(company + more, handler)
        async with scene.stack:
            for id in nodes:
                await scene.start(id)
            await test(scene)

    run_virtual(main)
