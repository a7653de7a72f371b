"""Keeps an open pull request's title current, and closes it when its work is dropped.

The body is never edited, because an edit can start CI.
"""

from collections.abc import Callable
from typing import Final

from crewlet.features.landing.checks.machine.pull import PullRequest
from crewlet.features.landing.checks.machine.pull_inputs import TitleChanged
from crewlet.features.landing.checks.merging.merger import Merger
from crewlet.features.landing.forge import description
from crewlet.features.landing.forge.pulls.comparison import compare
from crewlet.features.landing.forge.pulls.visit import Visit
from crewlet.features.landing.forge.vendors.client import unless_refused

CLOSED: Final = "crewlet closes this pull request, because its work was dropped."
LEFT: Final = (
    "The agent's work on this was dropped. The pull request stays open, because it has a person's "
    "commits. crewlet will not merge it."
)


async def follow_title(visit: Visit, found: PullRequest) -> None:
    """Update the title to the work's current one, unless a person has changed it.

    `found` has the title on the forge, and `visit.pull.title` the one that the node has last set.
    """
    title = description.commit_title(visit.landing)
    last = visit.pull.title
    if not (last and title) or title == last or found.title not in (last, title):
        return
    if found.title != title:
        await unless_refused(visit.forge.edit_pull(found.number, title=title))
    await visit.apply(TitleChanged(title))


async def commit_messages(visit: Visit) -> list[str]:
    """Return the messages of the checked commits, the oldest first."""
    commits = visit.landing.work.commits
    texts = await visit.forge.commit_messages(visit.pull.number) if commits else {}
    return [texts[one.id] for one in commits if one.id in texts]


async def give_up(visit: Visit, found: PullRequest, new_merger: Callable[[], Merger]) -> None:
    """Close the pull request of dropped work, unless a person has taken it over."""
    compared = visit.pull.compared
    if compared.head != found.head:
        merger = new_merger()
        tips = await merger.fetch(visit.landing.base)
        if tips.head and tips.base:
            compared = await compare(
                await merger.runner.repository(), tips, visit.host.company(), ()
            )
    is_taken_over = compared.has_foreign
    text = LEFT if is_taken_over else CLOSED
    await unless_refused(visit.forge.comment_once(found.number, text, f"dropped-{found.head}"))
    if not is_taken_over:
        await visit.forge.edit_pull(found.number, state="closed")
