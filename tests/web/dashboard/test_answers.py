"""The inbox has the last answer of a closed goal, and a part's verdict stays one word."""

import pytest

from tests.features.landing.checks.shop import call, running, work

pytestmark = [pytest.mark.long, pytest.mark.real]

WARNING = "The <b>export</b> is **untested**.\n- README added\n- Greeting added"


@pytest.mark.certifies(2289)
def test_a_closed_goal_in_the_inbox_and_on_its_page(open_tab, axe):
    with running({"dev": {"check": "sh check.sh", "merge": "auto"}, "lead": {}}) as shop:
        closes = call("work_update", key="ENG-1", state="done")
        goal = shop.file("lead", "I will split it.", closes, WARNING)
        shop.after(goal)
        shop.file("dev", *work("touch a"), parent=goal, title="Accept a prefix " * 12)
        shop.after(goal, turns=2)
        tab = open_tab(shop)
        answer = tab.go("/").locator(".row", has_text="lead says:")
        answer.get_by_text("The <b>export</b> is untested.").wait_for()
        assert answer.locator("strong, code").all_inner_texts()[-2:] == ["no change", "untested"]
        assert answer.locator("ul li").all_inner_texts() == ["README added", "Greeting added"]
        tab.shot("answers")
        assert tab.violations(axe) == []
        verdict = tab.go(f"/work/{goal}").locator(".linked .status", has_text="merged")
        verdict.wait_for()
        tab.shot("long-part")
        assert verdict.bounding_box()["height"] < 25
        tab.check()
