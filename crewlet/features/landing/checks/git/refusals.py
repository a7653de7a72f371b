"""Turns git's error for a refused merge into a message that tells a person what to do."""

import re
from typing import Final

from crewlet.agents.workspaces.git import SAID_CHARS, GitFailed, folder_of
from crewlet.features.landing.checks.machine.verdict import one_line
from crewlet.turns.contract.branch import listed, shown

_IN_THE_WAY: Final = re.compile(
    r"(?ms)^(Your local changes|The following untracked)[^\n]* would be \w+ by merge:\n"
    r"(.+?)\n(?:Please |Merge with )"
)
"""Matches git's error for files that block a merge. The groups are its kind and the names."""
_REMEDIES: Final = {
    "Your local changes": "Commit or stash {}",
    "The following untracked": "Move {} out of your checkout",
}


def refusal_of(error: GitFailed, url: str, branch: str) -> str:
    """Return the server's reason, or else git's, followed by the remedy."""
    # Keep the reason, and drop the report of the push or the "Aborting" that follows it.
    reason = re.split(r"\nTo .+\n! |\nAborting", error.said)[0]
    start = f"Not merged: the repository refused ({one_line(reason, SAID_CHARS)})."
    remedies = [
        _REMEDIES[kind].format(listed([shown(name) for name in names.split("\n")]))
        for kind, names in _IN_THE_WAY.findall(error.said)
    ]
    if remedies:
        return f"{start} {'. '.join(remedies)}, and then approve."
    general = f"{start} Remove the cause, or merge {branch} yourself, and then approve."
    if "[remote rejected]" in error.said and folder_of(url) is None:
        return f"{general} A protected branch needs pull requests: set `workspace.forge`."
    return general
