"""Ada clears her inbox while agents and her colleague Eve keep changing it."""

import random

import pytest

from tests.features.landing.checks.shop import call, claim, mend, running, work
from tests.stories.test_review import comment_as
from tests.web.dashboard.test_others_at_work import catch_up
from tests.web.dashboard.test_review import ASK, UNITS, press, waits
from tests.web.dashboard.test_work_pages import button, shows

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(900)]

ITEMS = 6
CHANGES = 12
FOCUSED = ".inbox .row.merge:focus-within"


@pytest.fixture
def shop(browser):
    with running({"dev": ASK}, units=UNITS, iam=True, first_admin="ada") as shop:
        yield shop


def eve_comments(shop, key, text):
    """Return once a new request quotes the comment."""
    comment_as(shop, "eve", key, text)
    shop.text("token", "revoke", "t")
    shop.wait(lambda: text in str(shop.waiting(key)))
    shop.wait(lambda: not shop.call("seat.show", handle="dev")[0]["running"])


class Morning:
    """`agreed` has, by item, the commit that Ada had before her when she gave a yes that counts."""

    def __init__(self, shop, tab, seed):
        self.shop, self.tab, self.keyboard = shop, tab, tab.page.keyboard
        self.random = random.Random(seed)
        self.open, self.agreed, self.changes = [], {}, 0
        for _ in range(ITEMS):
            self.new_work()

    def new_work(self):
        number = len(self.open) + len(self.agreed)
        self.open.append(waits(self.shop, f"echo first > {number}.txt"))

    def new_commit(self, key):
        self.shop.plans[key] += mend(f"echo {self.changes} > change-{self.changes}.txt")
        old = self.shop.say(key, "no: Once more")["commit"]
        self.shop.wait(lambda: [row for row in self.shop.waiting(key) if row["commit"] != old])
        self.shop.wait(lambda: not self.shop.call("seat.show", handle="dev")[0]["running"])

    def others_act(self, chosen):
        """Return the item that has changed, if any. The page may or may not have heard of it."""
        if self.changes == CHANGES or self.random.random() < 0.2:
            return None
        self.changes += 1
        key = self.random.choice([chosen, *self.open])
        act = self.random.choice(["comment", "comment", "commit", "commit", "new"])
        if act == "new":
            self.new_work()
        elif act == "commit":
            self.new_commit(key)
        else:
            eve_comments(self.shop, key, f"Point {self.changes}.")
        if self.random.random() < 0.7:
            catch_up(self.tab)
        return None if act == "new" else key

    def choose(self):
        """Move to any merge with the keys, and return its item and the commit that it shows."""
        catch_up(self.tab)
        self.tab.page.wait_for_function(
            "(count) => document.querySelectorAll('.row.merge').length === count",
            arg=len(self.open),
        )
        self.keyboard.type("k" * len(self.open) * 2)
        self.keyboard.type("j" * self.random.randrange(len(self.open)))
        row = self.tab.page.locator(FOCUSED)
        assert row.count(), self.tab.page.locator("main").inner_text()
        return row.locator(".key").first.inner_text(), row.locator("code").nth(1).inner_text()

    def merge(self, with_selection):
        key, commit = self.choose()
        # If the row has changed under her focus, her first key only tells her so.
        box = self.tab.page.locator(FOCUSED).get_by_role("checkbox")
        for _ in range(3):
            self.tab.page.evaluate("new Promise((done) => setTimeout(done, 800))")  # she reads
            self.keyboard.press("x")
            if box.is_checked():
                break
        self.keyboard.type("x" * (not with_selection))
        if self.others_act(key) == key:
            self.keyboard.press("m" if with_selection else "a")
            catch_up(self.tab)
            assert self.shop.waiting(key), f"{key} has got a yes that Ada has not given"
            return
        self.keyboard.press("m" if with_selection else "a")
        self.shop.reaches(key, "done")
        self.open.remove(key)
        self.agreed[key] = commit

    def send_back(self):
        key, _ = self.choose()
        self.keyboard.press("s")
        dialog = self.tab.page.get_by_role("dialog", name=f"Send {key} back")
        dialog.wait_for()
        self.keyboard.type("Write it")
        if self.others_act(key) == key:
            shows(dialog, "New since you opened this")
        self.keyboard.type(" in java")
        self.shop.plans[key] += mend(f"date +%N > {key}.java")
        (old,) = self.shop.waiting(key)
        button(dialog, "Send back").click(trial=True)
        self.keyboard.press("Control+Enter")
        dialog.wait_for(state="detached")
        self.shop.wait(lambda: [x for x in self.shop.waiting(key) if x["commit"] != old["commit"]])
        assert "Write it in java" in self.shop.requests[key][-1]


@pytest.mark.certifies(4150, 4151)
@pytest.mark.parametrize(
    "seed", [1, *(pytest.param(seed, marks=pytest.mark.campaign) for seed in (2, 3, 4))]
)
def test_exactly_the_chosen_commits_merge(shop, open_tab, seed):
    tab = open_tab(shop)
    morning = Morning(shop, tab, seed)
    tab.go("/")
    while morning.open:
        if morning.changes < CHANGES and morning.random.random() < 0.25:
            morning.send_back()
        else:
            morning.merge(with_selection=morning.random.random() < 0.4)
    merges = shop.git("dev", "git log --first-parent --format=%p --abbrev=7 main").splitlines()
    merged = {shop.branch(key)["head"][:7] for key in morning.agreed}
    assert merged == set(morning.agreed.values()), merges
    assert {one.split()[1] for one in merges if " " in one} <= merged
    shows(tab.page, "Nothing waits for you")
    tab.check()


@pytest.mark.certifies(4150, 4151, 4157)
def test_a_reason_outlasts_a_comment_and_a_key_acts_only_on_the_chosen_version(shop, open_tab, axe):
    first = waits(shop, "echo 80 > price.txt", title="Set the price")
    second = waits(shop, "echo b > b.txt")
    tab = open_tab(shop)
    main, keyboard = tab.go("/"), tab.page.keyboard
    shows(main, "Select all 2 merges")
    press(tab, "j", shop.waiting(first)[0]["id"])
    keyboard.type("xs")
    dialog = tab.page.get_by_role("dialog", name=f"Send {first} back to Dev")
    shows(dialog, "Set the price")
    keyboard.type("Write it")
    eve_comments(shop, first, "Wait for me")
    shows(dialog, "Wait for me")
    keyboard.type(" in java")
    dialog.get_by_label("Automerge when").check()
    shows(dialog, "cannot overrule what Eve wrote")
    dialog.get_by_label("Automerge when").uncheck()
    assert dialog.get_by_label("What must change?").input_value() == "Write it in java"
    assert tab.violations(axe) == []
    tab.shot("send-back-changed")

    keyboard.press("Escape")
    row = main.locator(".row.merge").first
    shows(row, "It has changed since you selected it")
    keyboard.type("ma")
    shows(tab.page, "changed since you chose it")
    assert shop.waiting(first) and shop.waiting(second)

    shop.plans[first] += mend("echo 90 > price.txt")
    keyboard.press("s")
    shows(dialog, "Your draft is restored")
    keyboard.press("Control+Enter")
    shows(row.locator(".words-since"), "Write it in java")
    assert shop.waiting(second)


@pytest.mark.certifies(4157)
def test_a_accepts_work_without_a_change_and_asks_before_it_closes_failed_work(shop, open_tab):
    empty = shop.file("dev", claim("review"), "Nothing to change.")
    shop.reaches(empty, "review")
    failed = shop.file("dev", *work("echo BUG > a.txt"), *["I cannot."] * 3)
    shop.wait(lambda: shop.item(failed)["questions"])
    (question,) = shop.item(failed)["questions"]
    shop.call("seat.pause", handle="dev")
    shop.write("work.comment", key=failed, text="I will look", answers=question["comment"])
    shop.write("work.set", key=failed, state="review", assignee="ada")
    tab = open_tab(shop)
    main = tab.go("/")
    for key in (empty, failed):
        row = main.locator(f'.row[data-id="{key}"]')
        row.get_by_role("button", name=f"Send back {key}").focus()
        tab.page.keyboard.press("a")
    shop.reaches(empty, "done")
    shows(tab.page.get_by_role("dialog"), "Its work has failed the check")
    tab.page.keyboard.press("Enter")
    tab.page.keyboard.press("Escape")
    assert shop.item(failed)["state"] == "review"


@pytest.mark.certifies(4155, 4156, 4158, 4159)
def test_a_goal_follows_its_parts_warns_of_an_unmerged_one_and_is_undone(shop, open_tab, axe):
    goal = shop.file("ada", title="Prices")
    merged = waits(shop, "echo a > a.txt", parent=goal, title="Round the prices")
    shop.say(merged, "yes")
    part = waits(shop, "echo 80 > price.txt", *mend("echo 90 > price.txt"), parent=goal)
    tab = open_tab(shop)
    main = tab.go(f"/work/{goal}")
    main.get_by_text("combined diff").click()
    main.locator("ins", has_text="80").wait_for()
    shop.say(part, "no: It is 90")
    main.locator("ins", has_text="90").wait_for()

    main.get_by_role("button", name="State:").click()
    main.get_by_role("option", name="Done").click()
    warning = tab.page.get_by_text(f"{goal} is done, but the work of {part} is not merged")
    warning.wait_for()
    shows(main, "Not merged.")
    shop.write("work.set", key=goal, state="doing")
    warning.wait_for(state="detached")

    button(tab.go("/"), f"Undo {merged}").click()
    dialog = tab.page.get_by_role("dialog")
    for text in ("Round the prices", "Do the work", "a.txt"):
        shows(dialog, text)
    dialog.get_by_label("Why").fill("It rounds the wrong way")
    assert tab.violations(axe) == []
    tab.shot("undo")
    button(dialog, "Undo").click()
    shop.wait(lambda: not shop.has("dev", "a.txt"))
    catch_up(tab)
    shows(main, "It rounds the wrong way")
    assert button(main, f"Undo {merged}").count() == 0
    tab.check()


@pytest.mark.certifies(4160)
def test_a_plan_is_asked_for_edited_and_accepted(shop, open_tab, axe):
    parts = (call("work_create", title=name, parent="ENG-1", assignee="dev") for name in "AB")
    shop.plans["ENG-1"] = [*parts, "First A, then B."]
    tab = open_tab(shop)
    main, dialog = tab.go("/"), tab.page.get_by_role("dialog")
    tab.page.keyboard.press("c")
    dialog.get_by_label("Title").fill("Export")
    dialog.get_by_role("button", name="Assignee:").click()
    dialog.get_by_role("option", name="Dev").click()
    dialog.get_by_label("Plan first").check()
    button(dialog, "File it").click()
    shows(main, "The plan is written")

    button(tab.go("/"), "Drop ENG-3").click()
    button(dialog, "Drop").click()
    shows(main, "with 1 part")
    button(main, "Edit ENG-2").click()
    dialog.get_by_label("Title").fill("Read the rows")
    button(dialog, "Save").click()
    shows(main, "Read the rows")
    assert tab.violations(axe) == []
    button(main, "Accept").click()
    shop.wait(lambda: not shop.item("ENG-2")["plan"]["waits"])
    assert shop.item("ENG-3")["state"] == "dropped"
    tab.check()
