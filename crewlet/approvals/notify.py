"""Tells approvers that a question waits: in its conversation, and through the `notify` command."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any, Final, TypeAlias

import msgspec

from crewlet.approvals import wording
from crewlet.company import Company, Seat
from crewlet.handlers.command import argv
from crewlet.handlers.process import ChildProcess
from crewlet.handlers.stderr import Lines
from crewlet.runs.request import Request
from crewlet.runs.state_machine import Run

COMMAND_S: Final = 30.0

_MENTIONS: Final = {
    "github": ("github_login", "@{}"),
    "gitlab": ("gitlab_username", "@{}"),
    "slack": ("slack_user_id", "<@{}>"),
    "jira": ("atlassian_account_id", "[~accountid:{}]"),
}

Post: TypeAlias = Callable[[Run, str], Awaitable[str | None]]
"""Posts a text in the run's conversation. Returns an error, '' if it is posted, or None if the
seat cannot post there."""


class Notifier:
    """Sends notices. `folder` is the folder of the company file."""

    def __init__(self, company: Callable[[], Company], folder: Path, post: Post | None) -> None:
        self._company = company
        self._folder = folder
        self._post = post

    async def send(self, run: Run, request: Request) -> list[str]:
        """Try each way that is set up, and return its error or ''."""
        company, results = self._company(), []
        people = [seat for handle in run.of if (seat := company.seat(handle)) is not None]
        if self._post is not None and run.origin.conversation_identity:
            source = run.origin.conversation_identity.partition(":")[0]
            mentions = " ".join(_mention(seat, source) for seat in people)
            if (error := await self._post(run, wording.notice(run, request, mentions))) is not None:
                results.append(error and f"the post failed: {error}")
        if company.approvals.notify:
            error = await self._run_command(company, _payload(run, request, people))
            results.append(error and f"the notify command failed: {error}")
        return results

    async def _run_command(self, company: Company, payload: dict[str, Any]) -> str:
        folder, child = self._folder, ChildProcess(0, Lines(lambda line: None))
        secrets = [secret for secret in company.secrets() if secret]
        environment = {
            name: value
            for name, value in os.environ.items()
            if not any(secret in value for secret in secrets)
        }
        try:
            await child.start(argv(company.approvals.notify, folder), environment, folder)
            child.write(msgspec.json.encode(payload))
            if not await child.exited(COMMAND_S):
                return f"it did not end within {COMMAND_S:.0f} s"
            await child.finish()
        except (OSError, ValueError, subprocess.SubprocessError) as error:
            return str(error)
        finally:
            child.close()
        return f"exit code {child.exit_code} {child.stderr.last}".strip() if child.exit_code else ""


def _mention(seat: Seat, source: str) -> str:
    kind, form = _MENTIONS.get(source, ("", ""))
    return form.format(seat.account(kind)) if kind and seat.account(kind) else seat.name


def _payload(run: Run, request: Request, people: list[Seat]) -> dict[str, Any]:
    return {
        "kind": request.kind,
        "handle": run.handle,
        "run_id": run.run_id,
        "conversation": run.origin.conversation_identity,
        "to": [
            {"handle": seat.handle, "name": seat.name, "email": seat.email, "contact": seat.contact}
            for seat in people
        ],
        "text": wording.notice(run, request, ""),
        "tool": request.tool,
        "arguments": request.arguments,
        "reminder": request.notices,
        "expires_at": request.expires_at,
    }
