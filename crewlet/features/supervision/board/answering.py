"""Lets `crewlet run answer` answer a question that an agent has asked on a tracker item.

Most questions to people are runs, but one on an item is a comment. With this, a script that got a
notice of the question can answer both kinds with the same command.
"""

from actors.admin import Caller, Refused
from crewlet.common.redaction import redacted_for_storage
from crewlet.errors import CrewletError
from crewlet.features.approvals.on_items import ItemQuestions
from crewlet.features.work.tracker.lookup import read_item
from crewlet.features.work.tracker.requesters import people_to_ask
from crewlet.framework.domains.calls import author_of
from crewlet.framework.domains.verbs import refused
from crewlet.framework.feature import Host
from crewlet.sources.native import NODE
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.envelope import SYSTEM, Author
from crewlet.storage.statelog.refusals import LogRefusal


class Answering(ItemQuestions):
    def __init__(self, host: Host) -> None:
        self._host = host

    async def find(self, handle: str, key: str) -> int | None:
        """Return the number of the seat's latest open question to a person on the item, if any."""
        try:
            item = await read_item(self._host.state_logs, key)
            people = {*await people_to_ask(self._host, handle, key), *self._host.disabled.known}
        except LogRefusal as error:
            raise refused(error) from None
        questions = () if item is None else item.questions
        own = (one.comment for one in questions if one.by == handle and one.ask in people)
        return max(own, default=None)

    async def answer(self, key: str, comment: int, text: str, caller: Caller) -> None:
        """Add the caller's comment as the answer to the question in `comment`. Raises Refused."""
        from crewlet.features.work.tracker.writes.commands import ADD_COMMENT, AddComment

        by = author_of(self._host.company(), caller)
        try:
            new = AddComment(key=key, text=redacted_for_storage(text), answers=comment)
            written = await self._host.state_logs.write(ADD_COMMENT, new, by=by)
        except (LogRefusal, Rejected) as error:
            raise refused(error) from None
        except ValueError as error:
            raise Refused("bad_args", str(error), exit=2) from None
        if written.outcome == "unknown":
            raise Refused("not_so", f"the broker did not confirm the answer; look at {key}")

    async def note(self, handle: str, key: str, text: str) -> bool:
        """Add a comment of the node to the item. Return whether it is certainly stored."""
        from crewlet.features.work.tracker.writes.commands import ADD_COMMENT, AddComment

        by = Author(name=NODE, role=SYSTEM, seat=handle)  # so the comment does not wake that seat
        try:
            new = AddComment(key=key, text=redacted_for_storage(text))
            written = await self._host.state_logs.write(ADD_COMMENT, new, by=by)
        except CrewletError, ValueError:
            return False
        return written.outcome != "unknown"
