"""The person who has handed an issue over answers the agent's questions about it."""

from functools import partial

import pytest
from msgspec.structs import replace

from crewlet.features.landing.forge.links import LinkStore
from crewlet.features.landing.forge.tracker import ForgeTracker
from crewlet.features.work.tracker.requesters import people_to_ask
from crewlet.features.work.tracker.writes.commands import ADD_COMMENT, AddComment
from crewlet.storage.statelog.envelope import SEAT, Author
from tests.features.landing.forge.scene import played

BOB = "  - {name: Bob, kind: human, contact: {github_login: reviewer}}\napprovers: [ada]\n"


@pytest.mark.certifies(1506)
@pytest.mark.parametrize(
    ("roles", "asked", "by", "text", "answers"),
    [
        (BOB, "ada", "reviewer", "Blue, @fixer", True),
        ("", "ada", "reviewer", "Blue", True),
        (BOB, "bob", "reviewer", "@ada what do you think?", False),
        (BOB, "bob", "ada", "Blue", True),
    ],
    ids=["with a role", "without a role", "passed on", "an approver"],
)
def test_their_comment_answers_unless_it_mentions_another(roles, asked, by, text, answers):
    async def story(scene, forge):
        issue = await scene.labelled("reviewer", "reviewer")
        assert (await people_to_ask(scene.host, "dev", "ENG-1"))[0] == ("bob" if roles else "ada")
        board = ForgeTracker(scene.host)
        dev = Author(name="dev", role=SEAT, seat="dev", turn="t")
        await board.write(ADD_COMMENT, AddComment(key="ENG-1", text="Which?", ask=asked), dev)
        forge.comment(by, issue, text)
        await scene.polled()
        assert ((await board.item("ENG-1")).questions == []) == answers

    played(story, more=roles)


@pytest.mark.parametrize("by", ["state", "label"])
@pytest.mark.certifies(1575)
def test_after_a_reopening_the_agent_answers_on_the_issue(by):
    async def story(scene, forge):
        issue = await scene.labelled()
        pull = forge.open_pull("ada", "earlier")
        item = await scene.item()
        spoken_there = partial(replace, pull=pull, replies_to=pull)
        await LinkStore(scene.host.store).change(item.id, spoken_there)
        for state, labels in (("closed", []), ("open", ["crewlet"])):
            await scene.polled()
            if by == "state":
                forge.edit_issue("ada", issue, state=state)
            else:
                forge.label("ada", issue, *labels)
            await scene.polled()
            if state == "closed":
                forge.comment("ada", issue, "It still happens")
                before = str(forge.comments(issue)).count("Done.")
        await scene.polled()
        assert forge.comments(pull) == []
        assert str(forge.comments(issue)).count("Done.") == before + 1

    played(story)
