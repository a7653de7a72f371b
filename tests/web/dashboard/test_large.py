"""The overview with 3,000 seats at 1,000 events a second."""

import pytest

from tests.web.live.load import loaded_site

pytestmark = [pytest.mark.long, pytest.mark.timeout(600)]

RENDERS = 40

# Resolves with the seconds that the live list needs for so many renders.
WATCH = """(renders) => new Promise((resolve) => {
  const began = performance.now();
  new MutationObserver(() => --renders || resolve((performance.now() - began) / 1000))
    .observe(document.querySelector(".live-list ol"), { childList: true });
})"""


def test_the_overview_keeps_few_rows_and_few_renders(open_tab):
    with loaded_site() as running:
        tab = open_tab(running)
        main = tab.go("/overview")
        main.get_by_text("more than fit").wait_for()
        tools = tab.context.new_cdp_session(tab.page)
        tools.send("Performance.enable", {"timeDomain": "threadTicks"})
        seconds = tab.page.evaluate(WATCH, RENDERS)
        used = {
            one["name"]: one["value"] for one in tools.send("Performance.getMetrics")["metrics"]
        }
        print(f"the tab's main thread used {used['TaskDuration'] / seconds:.0%} of a core")
        assert seconds >= (RENDERS - 2) / 4
        assert tab.page.locator("*").count() < 1000
        main.get_by_role("group", name="Seats", exact=True).focus()
        tab.page.keyboard.press("End")
        main.locator('.seats a[href="#/seats/dev-2999"]').wait_for()
        assert main.locator(".seats tbody tr").count() <= 32
        tab.page.evaluate("scrollTo(0, 0)")
        tab.shot("overview-large")
        main.locator(".tile", has_text="working").click()
        main.get_by_text("of 3,000 seats").wait_for()
        assert set(main.locator(".seats .badge").all_inner_texts()) == {"working"}
