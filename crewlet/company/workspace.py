"""The keys of a `workspace` block, and the workspace that they describe."""

from __future__ import annotations

from typing import Final

from msgspec import Struct

from crewlet.company.key import Key
from crewlet.company.secret import Secret

KEEP_DAYS: Final = 7


WORKSPACE: Final = {
    "repo": Key(
        shape="line",
        example="https://github.com/octo/app",
        about="URL or path of the git repository; `none` removes an inherited workspace.",
    ),
    "per": Key(
        shape="line",
        default="conversation",
        choices=("conversation", "seat"),
        example="seat",
        about="Whether each conversation has its own folder and branch, or the seat has one.",
    ),
    "base": Key(
        shape="line",
        default="the repository's default branch",
        example="develop",
        about="The branch from which new branches start.",
    ),
    "token": Key(
        shape="secret",
        example="${GIT_TOKEN}",
        about="Token for fetching and pushing over HTTPS. The seat's turns can read it.",
    ),
    "keep_days": Key(
        shape="number",
        default=str(KEEP_DAYS),
        minimum=0.01,
        maximum=3650,
        example="30",
        about="Days after its last turn until a folder without unpushed work is deleted.",
    ),
    "sandbox": Key(
        shape="line",
        default="auto",
        choices=("auto", "required", "off"),
        example="required",
        about="Confine commands and programs with `bwrap`: where it works, always, or never.",
    ),
}

WORKSPACE_KEY: Final = Key(
    shape="table", of="workspace", about="A git checkout for turns; inner levels replace its keys."
)


class WorkspaceSpec(Struct, frozen=True, kw_only=True):
    """A seat's workspace. Without `repo` it has none, and only `sandbox` applies."""

    repo: str = ""
    per: str = "conversation"
    base: str = ""
    token: Secret | None = None
    keep_days: float = KEEP_DAYS
    sandbox: str = "auto"
