"""Merges that a real node of 078e6b54 has left open, and a seat that moves during one."""

import contextlib

import pytest

from crewlet.agents.workspaces.service import branch_of
from tests.end_to_end.commands import nats_server
from tests.features.landing.checks.shop import PUSH, mend, run, running, unclaimed, work
from tests.released.checkout import RELEASE_WITH_PEOPLE, checkout
from tests.web.dashboard import site

pytestmark = [pytest.mark.real, pytest.mark.long, pytest.mark.timeout(600)]

ASK = {"check": "sh check.sh", "merge": "ask", "sandbox": "off"}


@pytest.fixture(scope="module")
def old(tmp_path_factory):
    return checkout(tmp_path_factory.mktemp("code"), "078e6b54")


def offered(shop, name, *later, state="done"):
    key = shop.file("dev", *work(f"echo {name} > {name}.txt", state), *later)
    shop.after(key)
    return key


def assert_merged_once(shop, key):
    shop.reaches(key, "done")
    shop.wait(lambda: any("Merged into" in text for text in shop.comments(key)))
    assert shop.git("dev", f"git rev-list --count --merges --grep '{key}:' main") == "1"
    assert sum("Merged into" in text for text in shop.comments(key)) == 1
    (shown,) = shop.call("workspace.branches", key=key)
    assert (shown["state"], shown["check"]["verdict"]) == ("merged", "merged")


@pytest.mark.certifies(950, 951)
def test_each_open_merge_lands_once_after_the_upgrade(old):
    with running({"dev": ASK}, code=old) as shop:
        waiting, approved, declined = (offered(shop, name) for name in "abc")
        sent_back = offered(shop, "d", *mend("echo better > d.txt"))
        sent = shop.command("send", "dev", shop.task(run("touch task"), PUSH, "Added."), "--wait")
        shop.say(declined, "no")
        shop.after(declined, 2)
        shop.call("seat.pause", handle="dev")
        shop.say(approved, "yes")
        shop.say(sent_back, "no, make it better")

        shop.use(None)
        with contextlib.suppress(AssertionError):  # the merge may come before the start has ended
            shop.restart("after_merge_pushed:1=kill")
        shop.wait(lambda: shop.process.poll() == -9)
        shop.restart()
        shop.reaches(approved, "done")
        shop.say(waiting, "yes")
        shop.text("approve", declined)
        shop.text("approve", sent.stderr.decode().split()[-1])
        shop.call("seat.resume", handle="dev")
        shop.say(sent_back, "yes")

        for key in (waiting, approved, declined, sent_back):
            assert_merged_once(shop, key)
        shop.wait(lambda: shop.has("dev", "task"))
        assert shop.git("dev", "git show main:d.txt") == "better"
        assert len(shop.requests[approved]) == 4
        assert len(shop.requests[sent_back]) == 7


@contextlib.contextmanager
def fleet(folder, workspace):
    """The node `a` has the seat."""
    with contextlib.ExitStack() as stack:
        url = stack.enter_context(nats_server(folder / "server"))
        stream = f"stream: {{type: nats, url: '{url}'}}\n"
        shop = stack.enter_context(running({"dev": workspace}, stream + "node: {id: a}"))
        text = (shop.folder / "company.yaml").read_text()
        shop.other = stack.enter_context(site.running(text, stream + "node: {id: b}"))
        (shop.other.data.parent / "dev").symlink_to(shop.folder / "dev")
        move(shop, "a")
        yield shop


def move(shop, node):
    shop.text("seat", "move", "dev", node)
    shop.wait(
        lambda: node in [one["owner"] for one in shop.call("seats") if one["handle"] == "dev"]
    )


@pytest.mark.certifies(848, 950)
def test_a_hand_off_during_the_last_check_gives_one_merge(tmp_path):
    with fleet(tmp_path, ASK) as shop:
        key = offered(shop, "a")
        move(shop, "b")
        with shop.holding():
            shop.say(key, "yes")
            shop.wait(lambda: "runs the check" in shop.why("dev").get("landing", ""))
            move(shop, "a")
        assert_merged_once(shop, key)
        move(shop, "b")
        shop.wait(lambda: shop.other.call("workspace.branches", key=key)[0]["state"] == "merged")
        assert_merged_once(shop, key)
        assert len(shop.requests[key]) == 4


@pytest.mark.certifies(845)
def test_auto_lands_nothing_that_a_person_refused_before_the_upgrade(old):
    with running({"dev": ASK | {"merge": "auto"}}, code=old) as shop:
        key = offered(shop, "a", *work("echo again > a.txt"), state="review")
        shop.say(key, "no")
        shop.wait(lambda: "said no" in "".join(shop.comments(key)))
        shop.use(None)
        shop.restart()
        shop.write("work.comment", key=key, text="Try again")
        shop.wait(lambda: shop.waiting(key))
        assert not shop.has("dev", "a.txt")
        shop.say(key, "yes")
        assert_merged_once(shop, key)


@pytest.mark.certifies(851)
def test_a_conversation_of_an_earlier_version_keeps_its_branch(tmp_path):
    earlier = checkout(tmp_path / "code", RELEASE_WITH_PEOPLE)
    with running({"dev": {"sandbox": "off"}}, code=earlier) as shop:
        key = shop.file("dev", *unclaimed("echo old > old.txt"), *unclaimed("cp old.txt new.txt"))
        shop.after(key)
        shop.use(None)
        shop.restart()
        shop.write("work.comment", key=key, text="@dev copy it")
        branch = branch_of("dev", f"tracker:{key}")
        shop.wait(lambda: shop.git("dev", f"git ls-tree {branch} new.txt"))
        assert shop.git("dev", f"git show {branch}:new.txt") == "old"
