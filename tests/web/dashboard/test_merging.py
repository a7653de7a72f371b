"""A person reads the diff of an item, and merges it or sends it back."""

import re

import pytest

from tests.agents.workspaces.conftest import needs_bwrap
from tests.features.landing.checks.shop import mend, work
from tests.web.dashboard import code_company

pytestmark = [pytest.mark.long, pytest.mark.real, needs_bwrap, pytest.mark.certifies(849)]

ODD = r"""
printf '<script>alert(1)</script>\342\200\256\r\n-- a\n@@ b' > '<img src=x onerror=alert(1)>'
seq 9 > yarn.lock; seq 300000 > huge.csv; printf '\0' > logo.png; seq -s '' 200 > wide.js
chmod +x check.sh; rm hello.txt; ln -s /etc hello.txt
"""


@pytest.fixture(scope="module")
def lumen(browser):
    with code_company.running() as running:
        yield running


def test_the_overview_says_in_words_what_waits_for_a_merge(lumen, open_tab):
    tab = open_tab(lumen)
    text = tab.go("/overview").locator(".awaited .clamped").inner_text()
    tab.shot("merge-overview")
    assert re.fullmatch(r"\w+ wants to merge its work into main \(commit [0-9a-f]{7}\)", text)


def test_two_clicks_lead_from_the_inbox_to_the_diff_and_a_merge(lumen, open_tab, axe):
    tab = open_tab(lumen)
    main = tab.go("/")
    main.get_by_text("test_invoice.py +3 -0").wait_for()
    tab.shot("merge-inbox")
    main.locator(".request a.subject").click()
    main.locator("ins", has_text="round(sum(lines) * rate)").wait_for()
    main.get_by_text("It failed its check once before.").wait_for()
    tab.shot("merge-item")
    assert not tab.violations(axe) and not main.get_by_role("button", name="Accept").count()
    main.get_by_role("button", name="Merge", exact=True).click()
    main.locator(".verdict", has_text="Merged into main").wait_for()
    assert "round(sum(lines)" in lumen.git("dev", "git show main:invoice.py")
    tab.shot("merge-done")


def test_odd_files_stay_text_large_ones_are_folded_and_work_goes_back(lumen, open_tab):
    key = lumen.file("dev", *work(ODD), *mend("rm huge.csv"))
    lumen.after(key)
    tab = open_tab(lumen)
    main = tab.go(f"/work/{key}")
    main.get_by_text("<script>alert(1)</script>U+202ECR").wait_for()
    main.get_by_text("This diff is cut").wait_for()
    folded = main.locator(".file:not([open]) summary .muted").all_inner_texts()
    assert folded == ["mode 100755", "new, large, cut", "new, binary", "new, generated"]
    tab.shot("merge-odd")
    main.get_by_role("button", name="Send back").click()
    tab.page.get_by_label("What must change?").fill("Drop the table")
    tab.page.get_by_role("dialog").get_by_role("button", name="Send back").click()
    main.get_by_text("· 6 files").wait_for()
    main.get_by_text("sent the work back").first.wait_for()
    tab.shot("merge-sent-back")
    assert "Drop the table" in lumen.requests[key][-1]
    assert not open_tab(lumen, "viewer").go(f"/work/{key}").locator(".branch, .failure").count()


@pytest.mark.certifies(951)
def test_merge_stays_after_a_no(lumen, open_tab):
    key = lumen.file("dev", *work("echo late > late.txt"))
    lumen.after(key)
    lumen.say(key, "no")
    tab = open_tab(lumen)
    main = tab.go(f"/work/{key}")
    main.locator("ins", has_text="late").wait_for()
    tab.shot("merge-declined")
    main.get_by_role("button", name="Merge", exact=True).click()
    main.locator(".verdict", has_text="Merged into main").wait_for()


def test_the_comment_box_takes_the_command_that_the_request_names_and_no_plain_yes(lumen, open_tab):
    key = lumen.file("dev", *work("echo typed > typed.txt"), "Noted.")
    lumen.after(key)
    (request,) = lumen.wait(lambda: lumen.waiting(key))
    tab = open_tab(lumen)
    main = tab.go(f"/work/{key}")

    def comment(text):
        main.get_by_role("button", name="Merge", exact=True).wait_for()
        main.get_by_label("New comment").fill(text)
        main.get_by_role("button", name="Comment", exact=True).click()

    comment(words := f"yes {request['id']}")
    lumen.wait(lambda: words in lumen.comments(key))
    lumen.after(key, 2)
    assert not lumen.has("dev", "typed.txt")
    (request,) = lumen.wait(lambda: lumen.waiting(key))
    main = tab.go(f"/work/{key}")
    comment(f"crewlet approve {request['id']}")
    main.locator(".verdict", has_text="Merged into main").wait_for()
