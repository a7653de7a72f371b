"""Finds the open requests to people that keep a chat or a task from getting its answer.

If A works on the task and has asked B, and B waits for an approval, then the task waits for that
approval too. So the search follows questions between seats.
"""

from collections.abc import Sequence

from msgspec.structs import asdict

from crewlet.features.delegation.a2a.store import ChannelStore
from crewlet.framework.feature import Host
from crewlet.framework.todo import Todo, as_shown, has_lost_its_seat, request_row
from crewlet.turns.inquiries.rules import Inquiry, reply_id, request_id
from crewlet.turns.inquiries.store import InquiryStore
from crewlet.turns.runs.state_machine import Run, RunState


class AwaitedRequest(Todo, frozen=True, kw_only=True):
    """An open request to a person, such as an approval, with the messages that it holds up.

    `tasks` has the ids of the messages whose answer waits for this request. It is empty for a
    request to merge, because no answer waits for a merge.
    """

    tasks: tuple[str, ...] = ()


async def awaited_requests(
    host: Host, handle: str, conversation: str, task: str
) -> list[AwaitedRequest]:
    """Return the requests that the seat's `conversation` waits for, or without one, its `task`."""
    if not (asking := [run for run in await host.runs.all() if run.state is RunState.ASKING]):
        return []
    search = _Search(host, [as_shown(run, host.disabled.known) for run in asking])
    if conversation:
        rows = await search.in_conversation(handle, conversation)
    else:
        rows = [_row(run, [task]) for run in await search.holding_up(handle, task)]
    return [row for row in rows if not has_lost_its_seat(row, host.company())]


class _Search:
    """Finds, among the open requests to people, those that hold up a conversation or a message.

    `asking` has each `Run` that waits for a person. Its `triggers` are the ids of the messages
    whose turn made the request. A message is also held up if its seat waits for a colleague
    (`Inquiry`), and that colleague waits for a person.
    """

    def __init__(self, host: Host, asking: Sequence[Run]) -> None:
        self._asking = asking
        self._channels = ChannelStore(host.store)
        self._inquiries = InquiryStore(host.store)

    async def in_conversation(self, handle: str, conversation: str) -> list[AwaitedRequest]:
        """Return the seat's own requests in the conversation, and those of seats it has asked."""
        rows = []
        for run in self._asking:
            if (run.handle, run.origin.conversation_identity) == (handle, conversation):
                triggers = run.origin.triggers if _resumes_turn(run) else ()
                rows.append(_row(run, await self._callers(handle, triggers) or triggers))
        if not any(handle in run.origin.chain for run in self._asking):
            return rows  # the usual case, which spares a read of the week's channels
        for channel in (one.channel for one in await self._channels.all()):
            if (channel.asker, channel.asked_in, channel.state) == (handle, conversation, "open"):
                callers = await self._callers(handle, [reply_id(channel.id)])
                runs = await self.holding_up(channel.target, request_id(channel.id))
                rows += [_row(run, callers) for run in runs]
        return rows

    async def holding_up(self, handle: str, message: str) -> list[Run]:
        """Return the runs that keep the seat from answering the message with the id `message`.

        They include the runs of the colleagues that it has asked, and of those that they have
        asked. The recursion ends, because work can be handed on only a few times.
        """
        inquiries = await self._open_inquiries(handle, [message])
        due = {message}.union(*(one.due for one in inquiries))
        own = (run for run in self._asking if run.handle == handle and _resumes_turn(run))
        found = [run for run in own if due.intersection(run.origin.triggers)]
        for question in dict.fromkeys(each for one in inquiries for each in one.questions):
            if question.reply in due:
                found += await self.holding_up(question.colleague, request_id(question.channel))
        return found

    async def _callers(self, handle: str, messages: Sequence[str]) -> list[str]:
        """Return the ids of the messages whose answers wait for these messages to be handled."""
        return [id for one in await self._open_inquiries(handle, messages) for id in one.callers]

    async def _open_inquiries(self, handle: str, messages: Sequence[str]) -> list[Inquiry]:
        return [one for one in await self._inquiries.of(handle, messages) if one.result is None]


def _resumes_turn(run: Run) -> bool:
    """Whether a turn goes on when the run ends, so that its answer waits for the run."""
    return run.request is None or run.request.wakes


def _row(run: Run, tasks: Sequence[str]) -> AwaitedRequest:
    return AwaitedRequest(**asdict(request_row(run)), tasks=tuple(tasks))
