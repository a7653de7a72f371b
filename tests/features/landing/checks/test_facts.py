"""What a person who judges work is told, and what the agent hears back."""

import json

import pytest

from tests.agents.workspaces.conftest import needs_bwrap
from tests.features.landing.checks.shop import PUSH, claim, finished, mend, run, running, work

pytestmark = [pytest.mark.long, pytest.mark.real, needs_bwrap]

CAUTION = "Caution: Acme and acme are billed apart."


@pytest.fixture(scope="module")
def shop():
    notify = {"command": ["sh", "-c", "cat > notice.part; mv notice.part notice.json"]}
    with running({"dev": {"check": "sh check.sh", "merge": "auto"}}, notify=notify) as started:
        yield started


def test_a_request_has_the_title_its_reason_and_the_agents_words(shop):
    key = shop.file("dev", run("echo a > a.txt"), PUSH, claim("review"), CAUTION, title="Bill them")
    (row,) = shop.wait(lambda: shop.waiting(key))
    file = shop.folder / "notice.json"
    shop.wait(lambda: file.exists() and row["id"] in file.read_text())
    notice = json.loads(file.read_text())["text"]
    assert f"{key}: Bill them\ndev says:\n> {CAUTION}" in notice
    assert "The agent set the item to review" in notice
    assert f"`crewlet approve {row['id']}`" in notice
    assert CAUTION in shop.command("todo").stdout.decode()
    assert CAUTION not in str(shop.call("report"))


def test_a_send_back_is_the_persons_own_words_and_is_counted(shop):
    key = shop.file("dev", *work("echo b > b.txt", "review"), *mend("echo B > b.txt"))
    shop.after(key)
    shop.say(key, "no, use capitals")
    shop.after(key, 2)
    assert "of this company:\nuse capitals" in shop.requests[key][-1]
    shop.say(key, "yes")
    shop.reaches(key, "done")
    (row,) = (one for one in shop.call("report")[0]["done"] if one["key"] == key)
    assert row["text"] == f"merged {row['commit'][:7]}, sent back once"


def test_closing_an_item_warns_that_nothing_was_merged_and_names_a_way_back(shop):
    key = shop.file("dev", *work("echo c > c.txt", "review"), claim("review"), "It is ready.")
    shop.after(key)
    warning = shop.command("work", "set", key, "-s", "done").stderr.decode()
    assert f"not merged and stays on crewlet/dev/{key.lower()}" in warning
    shop.wait(lambda: not shop.waiting(key))
    shop.write("work.set", key=key, state="doing")
    shop.say(key, "yes")
    shop.reaches(key, "done")
    assert shop.has("dev", "c.txt")


def test_the_report_lists_a_merge_without_an_item(shop):
    shop.command("send", "dev", shop.task(*finished("echo d > d.txt")), "--wait")
    commit = shop.git("dev", "git rev-parse main")
    assert shop.call("report")[0]["merges"][-1]["items"] == []
    assert f"merged {commit[:7]}" in shop.command("report").stdout.decode()
