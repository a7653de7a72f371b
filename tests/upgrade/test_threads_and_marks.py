"""Today's code goes on with the formats that 0.6.0 has brought, as that version wrote them."""

# ruff: noqa: F401, F811 - a fixture of another file
import subprocess
import sys
from functools import partial

import msgspec
import pytest

from crewlet.features.landing.checks.upgrade.fields import upgraded
from crewlet.features.landing.forge.links import ForgeLink
from crewlet.features.landing.forge.posts import PostDigest
from crewlet.features.landing.forge.upgrade import as_act
from tests.end_to_end.harness import until
from tests.end_to_end.test_fleet_slips import ALL, fleet
from tests.features.landing.checks.shop import running, work
from tests.features.landing.checks.test_upgrade import ASK, assert_merged_once, offered
from tests.features.landing.forge.rig import HURRIED, on_github
from tests.features.landing.forge.team import working
from tests.released.checkout import (
    LAST_RELEASE,
    WITH_ALL_NAMES,
    WITH_CLIENTS,
    WITH_HOSTS,
    WITH_INQUIRIES,
    WITH_MIGRATION,
    WITH_REFLECTIONS,
    checkout,
    environment,
)
from tests.stories.test_latest_word import is_asked
from tests.upgrade.test_comments import AGAIN, as_ada
from tests.upgrade.test_landings import upgrade
from tests.upgrade.test_latest_formats import hurried

pytestmark = [pytest.mark.real, pytest.mark.long, pytest.mark.timeout(600)]

NEW_FIELDS = """
from datetime import UTC, datetime
import msgspec
from crewlet.features.checks.machine import stored
from crewlet.features.checks.machine.evidence import Work
from crewlet.features.checks.machine.pull import Pull
from crewlet.features.checks.machine.row import Landing, MergeRecord, Move, Wake
from crewlet.features.checks.machine.thread import Post
from crewlet.features.checks.machine.yes import Pass, Taken, Yes
from crewlet.features.forge.edits import Wording
from crewlet.features.forge.links import Copy, Link

at = datetime(2027, 1, 1, tzinfo=UTC)
yes = Yes(by="ada", commit="a", at=at, is_comment=True)
row = Landing(
    repo="app", work=Work(seat="dev", branch="b", head="a"), yes=yes,
    merges=(MergeRecord("a", "b"),), late="c", passed=Pass(at=at, turn="t", shown_at=at),
    taken=tuple(Taken(1, one, "e") for one in ("yes", "no", "words", "courtesy", "answer")),
    last_yes=yes, yes_ended="bob wrote", moves=(Move("ENG-1", "ada", at),), is_deleted=True,
    foreign="d", pull=Pull(merge="ask", needs_review="an approval", needs_yes=True),
    effects=(Wake(text="CI failed", advice="Mend it"),),
)
row = msgspec.structs.replace(row, source=msgspec.structs.replace(row.source, verdict="Passed"))
meanings = ("yes", "no", "go-ahead", "courtesy", "words")
link = Link(
    copying=("ada", Copy(1, at, number=2)), login="fixer", ahead_s=3.0, told=("hint-a",),
    uncopied=tuple(Post(by="bob", at=at, meaning=one) for one in meanings),
)
wording = Wording("abc", 1.0)
for value in (stored.encode(row), *map(msgspec.json.encode, (link, wording))):
    print(value.decode())
"""


@pytest.fixture(scope="module")
def old(tmp_path_factory):
    return checkout(tmp_path_factory.mktemp("code"), WITH_CLIENTS)


def test_each_field_is_kept_when_its_row_is_converted(old):
    command = [sys.executable, "-c", NEW_FIELDS]
    row, link, wording = subprocess.check_output(command, env=environment(old)).splitlines()
    fields = msgspec.json.decode(row)
    new = upgraded(fields)
    assert (new.approved_by, new.last_approval, new.why_auto_asks) == (
        "ada",
        new.approval,
        "bob wrote",
    )
    written = msgspec.json.decode(msgspec.json.encode(new))
    for name in ("merges", "late", "taken", "moves", "is_deleted", "foreign", "effects"):
        assert written[name] == fields[name]
    assert msgspec.json.encode(msgspec.json.decode(wording, type=PostDigest)) == wording
    was = msgspec.json.decode(link)
    posts = msgspec.convert(was | {"uncopied": [*map(as_act, was["uncopied"])]}, ForgeLink).uncopied
    assert [one.effect for one in posts] == ["words", "words", "words", "courtesy", "words"]


@pytest.mark.certifies(1317)
def test_waiting_and_approved_items_land_once(old):
    """Only 0.6.0 takes `Yes please` as a yes. The row has that in `taken`."""
    with running({"dev": ASK}, code=old) as shop:
        ada_says = as_ada(shop)
        discussed, quiet, approved = (offered(shop, name, *AGAIN * 2) for name in "abc")
        for turns, text in enumerate(("Is it tested?", "yes"), 2):
            ada_says(discussed, text)
            shop.after(discussed, turns)
        shop.commit("dev", "touch gained")
        with shop.holding():
            ada_says(approved, "Yes please")
            shop.landing(approved, "approved")
            before = {key: len(asked) for key, asked in shop.requests.items()}
            upgrade(shop)

        assert_merged_once(shop, approved)
        ada_says(quiet, "crewlet approve")
        assert_merged_once(shop, quiet)
        assert shop.branch(discussed)["state"] == "waiting"
        ada_says(discussed, "crewlet approve")
        assert_merged_once(shop, discussed)
        assert {key: len(asked) for key, asked in shop.requests.items()} == before


@pytest.mark.certifies(1317)
def test_waiting_and_approved_pull_requests_land_once(old, tmp_path):
    """An edit of a review shows only in `wordings.*`, and an ended yes is in `last_yes`."""
    with on_github(tmp_path) as forge, working(forge, env=hurried(old), **ASK) as team:
        keys = [team.hand_over(*work(f"touch {name}"), *AGAIN)[0] for name in "abcd"]
        commented, reviewed, stopped, edited = keys
        heads = [team.ci(key, "pending") for key in keys]
        forge.comment("ada", team.pull(commented), "approve")
        for key in (reviewed, stopped, edited):
            forge.approve("ada", team.pull(key), "LGTM")
        team.wait(lambda: all(team.work(key)["approved"] for key in keys))
        forge.comment("ada", team.pull(reviewed), "Thanks!")
        forge.comment("reviewer", team.pull(stopped), "Wait until Monday")
        team.wait(lambda: "It is ready." in str(forge.comments(team.pull(stopped))))
        before = {key: len(team.requests[key]) for key in keys}

        team.use(HURRIED)
        team.restart()

        [review] = forge.server.reviews[team.pull(edited)]
        path = f"pulls/{team.pull(edited)}/reviews/{review['id']}"
        forge.api("ada", "PUT", path, {"body": "Wait until Friday"})
        for head in heads:
            forge.status(head, "success")
        team.after(edited, 2)
        before[edited] += len(AGAIN)
        for key in (stopped, edited):
            assert is_asked(team, key, team.pull(key))
            forge.comment("ada", team.pull(key), "crewlet approve")
        for key in keys:
            team.until_state(key, "done")
            assert forge.writes.count(f"PUT pulls/{team.pull(key)}/merge") == 1
        assert len(forge.pulls()) == len(keys)
        assert {key: len(team.requests[key]) for key in keys} == before


def start_old_fleet(fleet, *numbers):
    """A member of 0.6.0 exits if its first start meets an election, and must be started again."""
    nodes = {n: fleet.launch(n) for n in numbers}

    def are_up():
        for n, node in nodes.items():
            if node.process.poll() is not None:
                last_words = node.company.log.read_text().splitlines()[-1]
                assert last_words.startswith("crewlet: the broker did not answer"), last_words
                nodes[n] = fleet.launch(n)
        return all(node.try_status() for node in nodes.values())

    until(are_up, 180)


@pytest.mark.certifies(1610)
@pytest.mark.parametrize(
    "commit",
    [
        WITH_CLIENTS,
        WITH_HOSTS,
        WITH_INQUIRIES,
        WITH_REFLECTIONS,
        WITH_ALL_NAMES,
        WITH_MIGRATION,
        LAST_RELEASE,
    ],
)
def test_members_keep_their_marks_through_an_upgrade(commit, fleet, monkeypatch, tmp_path):
    old = checkout(tmp_path / "code", commit)

    def marks():
        names = ("stream/member.json", "last-start.txt")
        return [(fleet.data(n) / name).read_text() for n in ALL for name in names]

    with monkeypatch.context() as patch:
        for name, value in environment(old).items():
            patch.setenv(name, value)
        patch.setattr(fleet, "start", partial(start_old_fleet, fleet))
        fleet.fill()
    before = marks()

    for n in ALL:
        fleet.nodes[n].stop(within_s=150)
    for n in ALL:
        assert f"belongs to node-{n}" in fleet.refusal(n, "--node", fleet.file(n % 3 + 1))
        assert f"belongs to node-{n}" in fleet.refusal(n)
    fleet.start(*ALL)

    assert marks() == before
    fleet.check_whole(1)
