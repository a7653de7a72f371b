"""A person merges held work from the node's question about it."""

import pytest

from tests.agents.workspaces.conftest import needs_bwrap
from tests.features.landing.checks.shop import claim, running, work

pytestmark = [pytest.mark.long, pytest.mark.real, needs_bwrap]


@pytest.mark.certifies(1762)
def test_the_chase_of_work_that_was_set_back_has_a_button_to_merge(open_tab):
    with running({"dev": {"check": "true", "merge": "ask"}}, stalled_after_s=1) as shop:
        shop.after(key := shop.file("dev", *work("echo one > a.txt"), claim("doing"), "I wait."))
        shop.say(key, "no: Not before Monday")
        shop.wait(lambda: shop.item(key)["questions"])
        assert f"`crewlet approve {key}` merges" in " ".join(shop.text("report").split())
        tab = open_tab(shop)
        main = tab.go("/")
        main.get_by_text("What should happen to it?").wait_for()
        tab.shot("merge-chased")
        merge = main.get_by_role("button", name="Merge", exact=True)
        merge.click()  # the row has not shown Ada the no, which came from the terminal's user
        tab.page.get_by_text("words that you were not shown").wait_for()
        assert not shop.has("dev", "a.txt")
        merge.click()
        shop.reaches(key, "done")
        assert shop.has("dev", "a.txt")


@pytest.mark.certifies(3500)
def test_one_click_merges_on_the_page_that_shows_the_words_of_an_expired_request(open_tab):
    with running({"dev": {"check": "true", "merge": "ask"}}, approvals={"expire_s": 1}) as shop:
        shop.after(key := shop.file("dev", *work("echo one > a.txt"), claim(), "Noted."))
        shop.write("work.comment", key=key, text="Why a?")
        shop.after(key, 2)
        shop.wait(lambda: shop.branch(key)["state"] == "declined")
        tab = open_tab(shop)
        main = tab.go(f"/work/{key}")
        main.locator(".words-since", has_text="Why a?").wait_for()
        for _ in range(2):  # the page has drawn the first answer when it asks again
            tab.page.wait_for_event("response", lambda one: "/reviews" in one.url)
        main.get_by_role("button", name="Merge", exact=True).click()
        shop.reaches(key, "done")
