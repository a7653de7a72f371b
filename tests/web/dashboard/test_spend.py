"""The page Spend, in Chromium against real nodes."""

import pytest

pytestmark = [pytest.mark.long, pytest.mark.timeout(400)]


def test_the_page_has_the_figures_of_usage_in_each_grouping(open_tab, demo):
    tab = open_tab(demo, role="viewer")
    main = tab.go("/spend")
    assert main.locator(".stats").is_visible()
    tab.shot("spend")
    for name, text in {"Unit": "Workshop", "Item": "octo/site#12", "Day": "20"}.items():
        main.get_by_role("link", name=name, exact=True).click()
        main.get_by_role("table", name=f"By {name.lower()}").get_by_text(text).first.wait_for()
    (usage,) = demo.call("history.usage", seat="writer", days=1)
    main = tab.go("/spend?seat=writer&days=1")
    assert f"{usage['total']['tokens']:,}" in main.locator(".stats").inner_text()
    assert main.locator(".failure").count() == 0
    tab.check()


@pytest.mark.certifies(440)
def test_hostile_keys_stay_text(open_tab, demo):
    tab = open_tab(demo)
    tab.hostile()
    for by in ("seat", "item", "model"):
        tab.go(f"/spend?by={by}").locator("td", has_text="onerror").first.wait_for()
        tab.check()
