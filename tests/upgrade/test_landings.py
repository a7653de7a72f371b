"""Today's code goes on with the formats that 0.4.0 has brought, as that version wrote them."""

import asyncio
import json
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from actors.machines.mailbox_order import OwnerRecord
from actors.machines.ranges import Ranges
from crewlet import topics
from crewlet.broker import JetStreamBroker
from crewlet.broker.jetstream.wire.dial import Address
from tests.broker.real import started
from tests.end_to_end.commands import nats_server
from tests.features.landing.checks.reviewing import Pair, approves
from tests.features.landing.checks.shop import call, claim, running, unclaimed, work
from tests.features.landing.checks.test_own_checkout import WAIT, halfway
from tests.features.landing.checks.test_upgrade import ASK, assert_merged_once, offered
from tests.features.landing.forge.rig import HURRIED, on_github
from tests.features.landing.forge.team import working
from tests.released.checkout import ROOT, WITH_LANDINGS, checkout, environment
from tests.upgrade.test_agent_data import like

pytestmark = [pytest.mark.real, pytest.mark.long, pytest.mark.timeout(600)]


@pytest.fixture(scope="module")
def old(tmp_path_factory):
    return checkout(tmp_path_factory.mktemp("code"), WITH_LANDINGS)


def upgrade(shop):
    shop.use(None)
    shop.restart()


def restore(shop):
    shop.text("backup", str(shop.folder / "backup"))
    shop.stop()
    shutil.rmtree(shop.data)
    shop.use(None)
    shop.text("restore", str(shop.folder / "backup"))
    shop.start()


def report(shop):
    """Also one with a missing part, for which the command exits with 4."""
    return json.loads(shop.command("report", "-o", "json").stdout)


def documents(shop):
    return {
        "branches": [shop.branch(key) for key in shop.plans],
        "merges": report(shop)["merges"],
        "log": shop.cli("seat", "log", "dev", "tracker:ENG-1"),
    }


@pytest.mark.parametrize("reopen", [upgrade, restore])
def test_landings_merges_and_the_base_are_kept(old, reopen):
    with running({"dev": ASK | {"check_retries": 0}}, code=old) as shop:
        merged, waiting, declined = (offered(shop, name) for name in "abc")
        offered(shop, "BUG")
        shop.say(merged, "yes")
        assert_merged_once(shop, merged)
        shop.say(declined, "no")
        shop.landing(declined, "declined")
        before = documents(shop)
        states = [one["state"] for one in before["branches"]]
        assert states == ["merged", "waiting", "declined", "failed"]
        assert len(before["merges"]) == 1
        assert "workspace_search" in json.dumps(before["log"])
        shop.git("dev", "git switch -qc elsewhere")

        reopen(shop)

        assert like(documents(shop), before) == like(before, before)
        shop.say(waiting, "yes")
        assert_merged_once(shop, waiting)
        shop.text("approve", declined)
        assert_merged_once(shop, declined)
        later = offered(shop, "d")
        shop.say(later, "yes")
        assert_merged_once(shop, later)


def test_an_open_review_is_finished(old):
    workspace = ASK | {"repo": "dev", "merge": "auto", "reviewer": "critic"}
    with running({"dev": workspace, "critic": workspace}, code=old) as shop:
        shop.call("seat.pause", handle="critic")
        key = offered(shop, "a")
        shop.landing(key, "reviewing")

        upgrade(shop)

        shop.plans[key] = Pair(key, [], approves())
        shop.call("seat.resume", handle="critic")
        assert_merged_once(shop, key)


def test_an_issue_keeps_its_item_and_its_pull_request(old, tmp_path):
    hurried_old = {"PYTHONPATH": f"{old / 'tests/forge/hurried'}{os.pathsep}{old}"}
    with on_github(tmp_path) as forge, working(forge, env=hurried_old, **ASK) as team:
        key, issue = team.hand_over(*work("echo a > a.txt"))
        team.until_waits(key, "CI to start")

        team.use(HURRIED)
        team.restart()

        team.plans[key] = ["It is in a.txt."]
        forge.comment("ada", issue, "Where is it?")
        team.wait(lambda: "It is in a.txt." in "".join(forge.comments(issue)))
        team.ci(key)
        team.say(key, "yes")
        team.until_state(key, "done")
        assert team.on_main("a.txt") == "a"
        assert team.filed() == [key]
        assert len(forge.pulls()) == 1


def test_half_a_merge_in_a_persons_checkout_is_made_whole(old):
    with running({"dev": ASK | {"merge": "auto"}}, code=old) as shop:
        shop.git("dev", "echo 'slow filter=slow' > .git/info/attributes")
        shop.git("dev", f"git config filter.slow.smudge '{WAIT}'")
        key = shop.file("dev", *work("echo new | tee hello.txt slow"))
        git = halfway(shop)
        shop.process.send_signal(signal.SIGSTOP)
        os.killpg(git, signal.SIGKILL)
        (shop.folder / "go").touch()

        upgrade(shop)

        shop.wait(lambda: shop.item(key)["state"] in ("done", "review"))
        assert shop.git("dev", "git status --short") == ""
        assert shop.has("dev", "slow")


def test_half_a_setup_is_undone(old, tmp_path):
    began = tmp_path / "began"
    once = f"[ -e {began} ] || {{ echo edit > hello.txt; touch {began}; sleep 60; }}"
    setup = f"case $PWD in */checkout) ;; *) {once};; esac"  # not in the checkouts of checks
    with running({"dev": ASK | {"setup": setup}}, code=old) as shop:
        key = shop.file("dev", *work("echo a > a.txt"))
        shop.wait(began.exists)

        upgrade(shop)

        shop.landing(key, "waiting")
        assert list(shop.diff("dev", key)) == ["a.txt"]


def test_the_reason_of_a_refused_push_is_kept(old):
    with running({"dev": ASK}, code=old) as shop:
        hook = shop.folder / "dev/.git/hooks/pre-receive"
        hook.write_text("#!/bin/sh\necho Sign your commits; exit 1\n")
        hook.chmod(0o755)
        key = shop.file("dev", *unclaimed("echo a > a.txt"))
        shop.after(key)

        upgrade(shop)

        shop.plans[key] = [claim(), "Done."]
        shop.write("work.comment", key=key, text="@dev finish it")
        shop.after(key, 2)
        assert "Sign your commits" in json.dumps(shop.branch(key))


def test_a_thread_is_read_on_from_its_mark(old):
    def logged(code, earlier, *posts):
        command = [sys.executable, Path(__file__).with_name("thread_program.py"), *posts]
        return subprocess.check_output(command, input=earlier, env=environment(code), text=True)

    rows = logged(ROOT, logged(old, "[]", "An alert"), "An alert", "Its cause")
    assert "Its cause" in rows
    assert "An alert" not in rows


def test_reminders_count_on_and_lost_events_stay_known(old, tmp_path):
    notices = tmp_path / "notices"
    notices.touch()

    def reminders():
        lines = notices.read_text().split("\n")[:-1]
        return [json.loads(line)["reminder"] for line in lines if "Reminder" in line]

    notify = {"command": ["sh", "-c", f'printf "%s\\n" "$(cat)" >> {notices}']}
    with running({"dev": ASK}, code=old, notify=notify, approvals={"remind_s": 1}) as shop:
        waiting = shop.data / "stream/run/events.waiting"
        waiting.touch()  # as a full disk leaves it
        shop.restart()
        shop.file("dev", call("ask_person", question="Which licence?"))
        shop.wait(lambda: len(reminders()) >= 2)
        shop.wait(lambda: not waiting.exists())

        upgrade(shop)

        sent = len(reminders())
        shop.wait(lambda: len(reminders()) > sent)
        assert reminders().count(1) == 1
        assert "lost events" in json.dumps(report(shop)["coverage"])


def test_settled_positions_and_the_owners_claim_are_read(old, tmp_path):
    mailbox = topics.inbox_of("dev")

    async def read(url):
        async with started(JetStreamBroker(Address((url,)))) as broker:
            stream = broker._seats
            await stream.claim(mailbox, 1)
            await stream.save_attempts(mailbox, OwnerRecord(epoch=1))  # as a former owner
            return await stream.load_attempts(mailbox)

    with nats_server(tmp_path) as url:
        command = [
            sys.executable,
            Path(__file__).with_name("broker_program.py"),
            "settle",
            url,
            "1",
        ]
        subprocess.run(command, env=environment(old), check=True)
        record = asyncio.run(read(url))
    (retried,) = record
    settled = Ranges(record.settled)
    assert [retried.position + step in settled for step in (-1, 0, 1)] == [True, False, True]
