"""The inbox is a review: a morning is cleared with the keyboard alone."""

import pytest

from tests.features.landing.checks.shop import FINISH, call, mend, running, work
from tests.stories.test_review import comment_as
from tests.web.dashboard.browser import DESKTOP, PHONE

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(600)]

ASK = {"check": "sh check.sh", "merge": "ask", "sandbox": "off"}
UNITS = [{"name": "Ops", "project": "OPS", "roles": [{"name": "Eve", "kind": "human"}]}]
MANIFEST = "echo 'left-pad==1' > requirements.txt; seq 30 > Makefile; touch uv.lock"


@pytest.fixture
def shop(browser):
    with running({"dev": ASK}, units=UNITS, iam=True, first_admin="ada") as shop:
        yield shop


def waits(shop, script, *more, **fields):
    key = shop.file("dev", *work(script), *more, **fields)
    shop.wait(lambda: shop.waiting(key))
    shop.after(key)
    return key


def press(tab, key, then):
    """Press a key, and wait until the row `then` has the focus."""
    tab.page.keyboard.press(key)
    row = tab.page.locator(f'.row[data-id="{then}"]:focus')
    row.wait_for()
    return row


def answer(tab, *texts):
    """Type each text into the dialog's next field, and send it."""
    dialog = tab.page.get_by_role("dialog")
    dialog.wait_for()
    for text in texts:
        tab.page.keyboard.type(text)
        tab.page.keyboard.press("Tab")
    tab.page.keyboard.press("Control+Enter")
    dialog.wait_for(state="detached")


@pytest.mark.certifies(3055)
@pytest.mark.parametrize("size", [DESKTOP, PHONE], ids=["desktop", "phone"])
def test_ten_merges_and_two_questions_are_cleared_with_the_keyboard(shop, open_tab, axe, size):
    keys = [waits(shop, MANIFEST, title="Pad the names"), waits(shop, "echo 80 > price.txt")]
    keys += [waits(shop, f"echo {number} > {number}.txt") for number in range(8)]
    ids = [shop.waiting(key)[0]["id"] for key in keys]
    shop.plans[keys[1]] += mend("echo 90 > price.txt")
    for key, options in (("ENG-11", []), ("ENG-12", ["Red", "Blue"])):
        question = call("work_comment", key=key, text="Which colour?", ask="ada", options=options)
        shop.after(shop.file("dev", question, "I wait."))
    tab = open_tab(shop, viewport=size)
    main = tab.go("/")
    keyboard = tab.page.keyboard

    main.get_by_role("button", name="Select all 10 merges").wait_for()
    first = press(tab, "j", ids[0])
    for text in ("All tests pass.", "+left-pad==1", "10 more changed lines", "so a person decides"):
        first.get_by_text(text).wait_for()
    keyboard.press("d")
    first.locator(".file ins", has_text="30").wait_for()
    keyboard.press("d")
    assert tab.violations(axe) == []
    if size == DESKTOP:
        tab.shot("review-first")
    keyboard.press("a")
    first.wait_for(state="detached")
    keyboard.press("a")  # no row has the focus now, so this merges nothing

    for id in ids[1:]:
        press(tab, "j", id)
        if id != ids[1]:
            keyboard.press("x")
    press(tab, "j", "ENG-11")
    press(tab, "j", "ENG-12")  # it was beyond the ten rows that a group shows
    press(tab, "k", "ENG-11")
    main.get_by_role("button", name="Merge 8 selected").wait_for()
    keyboard.press("m")
    tab.page.get_by_text("Approved 8 of 8 merges").wait_for()
    main.locator(f'.row[data-id="{ids[-1]}"]').wait_for(state="detached")

    keyboard.press("a")
    answer(tab, "Green")
    press(tab, "j", "ENG-12")
    keyboard.press("a")
    answer(tab, " ")
    main.get_by_text("has a question").first.wait_for(state="detached")

    press(tab, "k", ids[1])
    keyboard.press("s")
    answer(tab, "It is 90", " ")  # the space ticks automerge
    for key in keys:
        shop.reaches(key, "done")
    assert shop.git("dev", "git show main:price.txt") == "90"
    assert "Green" in shop.comments("ENG-11")
    assert [one["choice"] for one in shop.item("ENG-12")["comments"] if "choice" in one] == ["Red"]
    main.get_by_text("Nothing waits for you").wait_for()
    tab.check()


@pytest.mark.certifies(3055)
def test_a_selection_does_not_pass_to_a_new_commit(shop, open_tab):
    changed = waits(shop, "echo 80 > price.txt", *mend("echo 90 > price.txt"))
    other = waits(shop, "echo b > b.txt")
    tab = open_tab(shop)
    main = tab.go("/")
    main.get_by_role("button", name="Select all 2 merges").wait_for()
    tab.page.keyboard.press("*")
    main.get_by_role("button", name="Merge 2 selected").wait_for()
    shop.say(changed, "no: It is 90")
    shop.after(changed, 2)
    (request,) = shop.wait(lambda: shop.waiting(changed))
    main.get_by_text(request["commit"][:7]).first.wait_for()
    main.get_by_role("button", name="Merge 1 selected").click()
    shop.reaches(other, "done")
    assert shop.waiting(changed) == [request]


def test_a_dialog_stays_while_the_rows_above_it_are_settled(shop, open_tab):
    *above, key = (waits(shop, f"echo {one} > {one}.txt") for one in "abcd")
    tab = open_tab(shop)
    main = tab.go("/")
    main.locator(".row", has_text=key).get_by_role("button", name="Send back").click()
    tab.page.keyboard.type("It is ")
    tab.context.set_offline(True)  # so that the three rows go at once
    for one in above:
        shop.say(one, "yes")
    tab.context.set_offline(False)
    main.locator(".row", has_text=above[-1]).wait_for(state="detached")
    assert main.locator("dialog:modal").count() == 1
    answer(tab, "wrong")
    shop.after(key, 2)
    assert "It is wrong" in shop.requests[key][-1]


@pytest.mark.certifies(3053, 3056)
def test_work_has_one_row_after_a_move_and_keeps_its_merge(shop, open_tab):
    moved, reopened, reassigned = (waits(shop, f"echo {one} > {one}.txt") for one in "abc")
    shop.write("work.set", key=moved, project="OPS")
    shop.write("work.set", key=reopened, state="done")
    shop.write("work.set", key=reassigned, assignee="eve")
    shop.landing(reopened, "withdrawn")
    shop.landing(reassigned, "withdrawn")
    tab = open_tab(shop)
    tab.go(f"/work/{reopened}").get_by_text("Reopen it to merge").wait_for()
    shop.write("work.set", key=reopened, state="review")

    main = tab.go("/")
    main.get_by_role("button", name="Select all 3 merges").wait_for()
    assert main.locator(".row", has_text="OPS-1").count() == 1
    tab.shot("review-set-aside")
    main.locator(".row", has_text="OPS-1").get_by_role("button", name="Merge").click()
    shop.reaches("OPS-1", "done")
    for key in (reopened, reassigned):
        merge = tab.go(f"/work/{key}").get_by_role("button", name="Merge", exact=True)
        merge.wait_for()
        tab.shot("review-item")
        assert "approval-" not in tab.page.locator("main").inner_text()
        merge.click()
        shop.reaches(key, "done")
    assert all(shop.has("dev", f"{one}.txt") for one in "abc")


@pytest.mark.certifies(3054, 3057)
def test_a_goal_is_filed_with_automerge_and_shows_its_diff(shop, open_tab, axe):
    tab = open_tab(shop)
    tab.go("/")
    tab.page.keyboard.press("c")
    dialog = tab.page.get_by_role("dialog")
    dialog.get_by_label("Title").fill("Count")
    dialog.get_by_label("Automerge").check()
    tab.page.keyboard.press("Escape")
    dialog.wait_for(state="detached")
    tab.page.keyboard.press("c")
    dialog.get_by_text("Your draft is restored").wait_for()
    dialog.locator(".automerge input:not(:checked)").check()
    tab.shot("review-new-item")
    dialog.get_by_role("button", name="File it").click()
    tab.page.get_by_text("is set by").wait_for()
    next(shop._numbers)
    for word in ("one", "two"):
        shop.reaches(shop.file("dev", *work(f"echo {word} >> a.txt"), parent="ENG-1"), "done")

    main = tab.go("/work/ENG-1")
    main.get_by_text("combined diff").click()
    main.locator("ins", has_text="two").wait_for()
    assert main.locator(".file").count() == 1 and tab.violations(axe) == []
    tab.shot("review-goal")
    main.get_by_role("button", name="Turn off").click()
    main.get_by_role("button", name="Set automerge").wait_for()
    main.get_by_label("New comment").fill("Count on")
    main.get_by_label("Automerge when").check()
    main.get_by_role("button", name="Comment", exact=True).click()
    main.get_by_text("is set by").wait_for()
    assert not main.get_by_label("Keep automerge").is_checked()

    main = tab.go("/chat?seat=dev")
    main.get_by_label("Message").fill(shop.task(*work("echo c > c.txt")[:2], FINISH, "Done."))
    main.get_by_label("Automerge when").check()
    tab.shot("review-chat")
    main.get_by_role("button", name="Send", exact=True).click()
    shop.wait(lambda: shop.has("dev", "c.txt"))


@pytest.mark.certifies(3058)
def test_a_long_reason_reaches_the_agent_and_the_item_whole(shop, open_tab):
    key = waits(shop, "echo 80 > price.txt")
    reason = "\n".join(["Two things:", "> the price is 80", *["It is wrong."] * 1000, "The end."])
    tab = open_tab(shop)
    tab.go("/").get_by_role("button", name="Send back").click()
    tab.page.get_by_label("What must change?").fill(reason)
    tab.shot("review-send-back")
    tab.page.keyboard.press("Control+Enter")
    shop.after(key, 2)
    for text in (shop.requests[key][-1], "\n".join(shop.comments(key))):
        assert "the price is 80" in text and "The end." in text
    # The next request quotes its beginning again.
    kept = [text for text in shop.comments(key) if "asks for approval" not in text]
    assert "".join(kept).count("It is wrong.") in range(999, 1001)


@pytest.mark.certifies(3003, 3590)
@pytest.mark.parametrize(("page", "count"), [("inbox", 25), ("inbox", 35), ("item", 35)])
def test_a_yes_counts_only_after_the_last_page_of_many_words(shop, open_tab, axe, page, count):
    """A request quotes 30 texts, so with 25 only the page can keep the yes back."""
    goal = shop.file("ada")
    key = waits(shop, "echo a > a.txt", parent=goal)
    comment_as(shop, "eve", goal, *(f"Point {number}." for number in range(count)))
    shop.wait(lambda: f"Point {count - 1}." in str(shop.waiting(key)))
    tab = open_tab(shop)
    main = tab.go("/" if page == "inbox" else f"/work/{key}")
    main.get_by_text(f"People have written {count - 20} more").wait_for()
    main.get_by_role("button", name="Merge", exact=True).click()
    tab.page.get_by_text("Not merged: first read").wait_for()
    assert tab.violations(axe) == [] and not shop.has("dev", "a.txt")
    tab.shot(f"words-{page}")
    main.get_by_role("button", name="Show the next").click()
    main.locator(".words-since").nth(count - 1).wait_for()
    main.get_by_role("button", name="Merge", exact=True).click()
    shop.reaches(key, "done")
    tab.check()


@pytest.mark.certifies(3586, 3587, 3588)
def test_the_board_and_a_form_show_what_merges_by_itself(shop, open_tab, axe):
    shop.call("seat.pause", handle="dev")
    goal = shop.file("ada", title="Checkout", automerge=True)
    part, held = (shop.file("dev", title=name, parent=goal) for name in ("Round prices", "Add VAT"))
    shop.file("dev", title="Rewrite the billing")
    shop.call("workspace.refuse", key=held)
    tab = open_tab(shop)
    cards = tab.go("/work").locator(".item-card .merge-state b")
    assert cards.all_inner_texts() == ["Merges by itself"] * 2 + ["Merge held", "Will ask"]
    assert tab.violations(axe) == []
    tab.shot("states-board")

    main = tab.go(f"/work/{part}")
    assert not main.get_by_label("Keep automerge").is_checked()
    tab.shot("states-item")
    main.get_by_label("New comment").fill("Round down")
    main.get_by_role("button", name="Comment", exact=True).click()
    tab.page.get_by_text(f"{part} will now ask you. Automerge has ended for {part}.").wait_for()
    main.locator(".merge-state", has_text="Will ask").wait_for()
    assert tab.violations(axe) == []
    tab.shot("states-effect")
    tab.check()
