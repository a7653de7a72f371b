"""Tells people that a question or a change waits for them.

There are up to four ways: a post in the conversation, a direct chat, and the command and the URL of
the company file's `notify`. The methods that send return one entry for each way that they tried:
its error, or '' if it worked.
"""

import subprocess
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final

import msgspec
import structlog

from crewlet.agents.handlers.command import argv
from crewlet.agents.processes.environment import child_environment
from crewlet.agents.processes.process import ChildProcess
from crewlet.agents.processes.stderr import LineSplitter
from crewlet.company import Company, Seat
from crewlet.features.approvals import wording
from crewlet.features.outbound import Poster, Receipt
from crewlet.framework.domains.seats import is_agent
from crewlet.inbound.disabled import DisabledSeats
from crewlet.sources.native import FOLLOWED, TRACKER, Change, Delivery, is_native
from crewlet.turns.runs.publication import MERGE
from crewlet.turns.runs.request import Request
from crewlet.turns.runs.state_machine import Run

COMMAND_TIMEOUT_S: Final = 30.0
"""The time limit of the `notify` command."""

log = structlog.get_logger(__name__)


class NotifyHook:
    """Sends to the command and the URL of `notify`.

    `folder` is the company file's folder, in which the command runs. `dashboard` is the dashboard's
    public address, if it has one.
    """

    def __init__(
        self,
        company: Callable[[], Company],
        folder: Path,
        dashboard: str = "",
        disabled: DisabledSeats | None = None,
    ) -> None:
        self._disabled = disabled or DisabledSeats()
        self._dashboard = dashboard.rstrip("/")
        self._company = company
        self._folder = folder

    async def report(
        self, kind: str, handle: str, text: str, more: Mapping[str, object] | None = None
    ) -> list[str]:
        """Send a text for the approvers of the seat `handle`, or for all humans if `handle` is ''.

        `more` has further fields for the payload.
        """
        company = self._company()
        people = self._reachable_seats(company.approvers_of(handle))
        payload = {
            "kind": kind,
            "handle": handle,
            "to": list(map(_contact_of, people)),
            "text": text,
        }
        return await self._notify(company, {**payload, **(more or {})})

    async def question(
        self, handle: str, key: str, people: Sequence[str], text: str, reminder: int = 0
    ) -> list[str]:
        """Send a question that the seat `handle` asks on the item `key`.

        The payload has the fields of a run's question, so that one script can handle both. If none
        of `people` can be reached, an agent's question goes to its approvers.
        """
        company = self._company()
        to = self._reachable_seats(people)
        if not to and is_agent(company, handle):
            to = self._reachable_seats(company.approvers_of(handle))
        payload = {
            "kind": "question",
            "handle": handle,
            "run_id": key,
            "conversation": f"{TRACKER}:{key}",
            "to": list(map(_contact_of, to)),
            "text": text,
            "tool": "",
            "arguments": "",
            "reminder": reminder,
            "expires_at": None,
        }
        return await self._notify(company, payload)

    def _reachable_seats(self, handles: Sequence[str]) -> list[Seat]:
        """Return the seats of these handles, except disabled and unknown ones."""
        return list(filter(None, map(self._company().seat, self._disabled.without(handles))))

    async def _notify(self, company: Company, payload: dict[str, Any]) -> list[str]:
        payload = {**payload, "text": wording.fitted(payload["text"])}
        errors = []
        if company.approvals.notify:
            error = await self._run_command(company, payload)
            errors.append(error and f"the notify command failed: {error}")
        if (url := company.approvals.notify_url) is not None:
            from crewlet.features.outbound.hook import post_notice  # httpx2 is slow to import

            error = await post_notice(url, payload, self._dashboard)
            errors.append(error and f"the notify URL failed: {error}")
        return errors

    async def _run_command(self, company: Company, payload: dict[str, Any]) -> str:
        """Run the command with the payload on its standard input. Return why it failed, or ''."""
        folder = self._folder
        child = ChildProcess(0, LineSplitter(lambda line: None))
        environment = child_environment("all", secrets=company.secrets())
        try:
            await child.start(argv(company.approvals.notify, folder), environment, folder)
            child.write(msgspec.json.encode(payload))
            if not await child.exited(COMMAND_TIMEOUT_S):
                return f"it did not end within {COMMAND_TIMEOUT_S:.0f} s"
            await child.finish()
        except (OSError, ValueError, subprocess.SubprocessError) as error:
            return str(error)
        finally:
            child.close()
        return f"exit code {child.exit_code} {child.stderr.last}".strip() if child.exit_code else ""


class Notifier(NotifyHook):
    """Also posts in conversations and chats, which needs a running node."""

    def __init__(
        self,
        company: Callable[[], Company],
        folder: Path,
        poster: Poster,
        dashboard: str = "",
        disabled: DisabledSeats | None = None,
        namesake_of: Callable[[str], Awaitable[str]] | None = None,
    ) -> None:
        super().__init__(company, folder, dashboard, disabled)
        self._namesake_of = namesake_of
        self._poster = poster

    async def send(self, run: Run, request: Request) -> list[str]:
        """Tell the people in `run.of` of a run's request. Return each way's error or ''."""
        assert run.question is not None
        company = self._company()
        key = f"{run.question.id} {request.notices}"
        notice = partial(wording.notice, run, request, namesake=await self._namesake(run, request))
        if await self._may_show(run, request):
            receipts = await self._post(run, notice, key, run.of)
        else:
            receipts = await self._post_without_details(run, request, key)
            receipts += await self._send_direct(run, notice(in_conversation=False), key, run.of)
        results = ["" if one.posted else f"the post failed: {one.reason}" for one in receipts]
        text = wording.for_hook(notice(in_conversation=False), run, request)
        payload = _payload(run, request, self._reachable_seats(run.of), text)
        return results + await self._notify(company, payload)

    async def _may_show(self, run: Run, request: Request) -> bool:
        """Whether everyone who reads the run's conversation may see the request.

        They may in crewlet's own conversations, and in a direct chat with an approver. Elsewhere,
        such as in a Slack channel, a tool call's arguments are never shown. A question or a merge
        request is shown there if the seat also posts its answers there.
        """
        conversation = run.origin.conversation_identity
        is_at_vendor = not is_native(conversation.partition(":")[0])
        if request.kind == "loop" or not is_at_vendor:
            return True
        is_call = request.kind == "approval" and request.tool != MERGE
        if not is_call and self._company().posts_answers(run.handle):
            return True
        people = self._disabled.without(run.of)
        can_post = self._poster.can_post(run.handle, conversation)
        return can_post and await self._poster.is_direct(run.handle, people, conversation)

    async def _post_without_details(self, run: Run, request: Request, key: str) -> list[Receipt]:
        """Post in the conversation that an approval is waiting, without the details."""
        if request.kind != "approval":
            return []
        text = wording.pointer(run, request, self._dashboard)
        return await self._post_in_conversation(run, text, key, run.of)

    async def _namesake(self, run: Run, request: Request) -> str:
        """For an approval on an item, return the person whose login equals the agent's handle.

        That person's comment cannot approve, and the notice says so. Return '' if there is none.
        """
        is_on_item = run.origin.conversation_identity.startswith(f"{TRACKER}:")
        if self._namesake_of is None or request.kind != "approval" or not is_on_item:
            return ""
        return await self._namesake_of(run.handle)

    async def tell(self, person: str, change: Change, delivery: Delivery) -> list[str]:
        """Tell a person of a change in the tracker or the pages. Return each way's error or ''."""
        company = self._company()
        sender = delivery.sender
        text = change.text
        errors = []
        to = self._reachable_seats([person])
        if to and self._poster.chat_with(sender, person):
            key = f"{delivery.position} {change.conversation}"
            receipt = await self._poster.direct(sender, person, text, key=key)
            errors.append("" if receipt.posted else f"the post failed: {receipt.reason}")
        if delivery.is_question or not to:  # a disabled person's question goes to the approvers
            if change.to[person] == "asked":  # one notice names all approvers
                people = [one for one, reason in change.to.items() if reason != FOLLOWED]
                key = change.conversation.partition(":")[2]
                errors += await self.question(sender, key, people, text)
        else:
            payload = {
                "kind": "change",
                "handle": sender,
                "conversation": change.conversation,
                "to": list(map(_contact_of, to)),
                "text": text,
                "subject": change.subject,
                "reason": change.to[person],
                "position": delivery.position,
            }
            errors += await self._notify(company, payload)
        return errors

    async def still_open(
        self, run: Run, request: Request, person: str, event_id: str, *, is_namesake: bool = False
    ) -> None:
        """Tell a person that their message did not answer the request, which still waits.

        `person` is '' if the writer is a guest. For `is_namesake`, see `_namesake`.
        """
        render = partial(
            wording.only_by_command if is_namesake else wording.still_open, run, request
        )
        people = [person] if person else []
        for receipt in await self._post(run, render, f"{event_id} {run.run_id}", people):
            if not receipt.posted:
                log.warning("person_not_notified", seat=run.handle, error=receipt.reason)

    async def _post(
        self, run: Run, render: Callable[..., str], key: str, people: Sequence[str]
    ) -> list[Receipt]:
        """Post in the conversation. If that is impossible, write to each approver in a chat.

        The tracker sends people no mail, so a post there does not replace the chat."""
        receipts = await self._post_in_conversation(run, render(in_conversation=True), key, people)
        is_at_vendor = not is_native(run.origin.conversation_identity.partition(":")[0])
        if receipts and receipts[0].posted and is_at_vendor:
            return receipts
        return receipts + await self._send_direct(run, render(in_conversation=False), key, people)

    async def _post_in_conversation(
        self, run: Run, text: str, key: str, people: Sequence[str]
    ) -> list[Receipt]:
        conversation = run.origin.conversation_identity
        if not self._poster.can_post(run.handle, conversation):
            return []
        mention = self._disabled.without(people)
        partition = run.origin.partition_key
        post = partial(self._poster.post, key=key, mention=mention, partition=partition)
        return [await post(run.handle, conversation, text)]

    async def _send_direct(
        self, run: Run, text: str, key: str, people: Sequence[str]
    ) -> list[Receipt]:
        return [
            await self._poster.direct(run.handle, person, text, key=key)
            for person in self._disabled.without(people)
            if self._poster.chat_with(run.handle, person)
        ]


def _contact_of(seat: Seat) -> dict[str, Any]:
    return {"handle": seat.handle, "name": seat.name, "email": seat.email, "contact": seat.contact}


def _payload(run: Run, request: Request, people: list[Seat], text: str) -> dict[str, Any]:
    return {
        "kind": request.kind,
        "handle": run.handle,
        "run_id": run.run_id,
        "conversation": run.origin.conversation_identity,
        "to": [_contact_of(seat) for seat in people],
        "text": text,
        "tool": request.tool,
        "arguments": request.arguments,
        "reminder": request.notices,
        "expires_at": request.expires_at,
    }
