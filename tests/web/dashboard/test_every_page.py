"""Opens every page of routes.js, and each of its tabs, on the demo company."""

import pytest

from tests.web.dashboard.browser import Tab

pytestmark = pytest.mark.real

# A busy machine may cause these answers, and the page then shows a failure with good reason.
BUSY = {429, 503, 504}

# Without the pages of the domains that the demo does not use.
ROUTES = """async (used) => {
  const { ROUTES } = await import("./static/routes.js");
  const isUsed = (page) => page?.needs?.some((domain) => used.includes(domain)) ?? true;
  const above = (page) => ROUTES.find(({ path }) => path === page.under);
  return ROUTES.filter((page) => isUsed(page) && isUsed(above(page))).map(({ path }) => path);
}"""

LINKS = """async () => {
  const { ROUTES } = await import("./static/routes.js");
  const { match } = await import("./static/router.js");
  return [...document.querySelectorAll("a[href^='#/']")].map(({ hash }) => {
    const [place, search] = hash.slice(1).split("?");
    const route = ROUTES.find(({ path }) => match(path, place.split("/").filter(Boolean)));
    return [route?.path, new URLSearchParams(search).get("tab"), hash.slice(1)];
  });
}"""


def open_and_check(tab: Tab, link: str, answers: dict[int, str]) -> None:
    # Quicker than a reload, and the previous page cannot be mistaken for this one.
    tab.page.goto(f"{tab.base}#/nowhere")
    tab.page.wait_for_selector("main h1:text('No such page')")
    tab.page.goto(f"{tab.base}#{link}")
    tab.page.wait_for_selector("main h1:text('No such page')", state="detached")
    failures = tab.settled().locator(".failure").all_inner_texts()
    tab.check()
    assert [url for status, url in answers.items() if status >= 400 and status not in BUSY] == []
    assert failures == [] or BUSY & answers.keys(), link


@pytest.mark.timeout(400)
def test_every_page_opens_without_an_error(open_tab, demo):
    tab, answers = open_tab(demo), {}
    tab.page.on("response", lambda answer: answers.update({answer.status: answer.url}))
    routes = tab.page.evaluate(ROUTES, list(demo.call("status")[0]["domains"]))
    # A route with a parameter is opened through the first link to it.
    links = {(route, None): route for route in routes if ":" not in route}
    waiting = list(links.values())
    while waiting:
        link = waiting.pop()
        open_and_check(tab, link, answers)
        for route, section, target in tab.page.evaluate(LINKS):
            assert route, f"{link} links to {target}, which is no page"
            if (route, section) not in links:
                links[route, section] = target
                waiting.append(target)
    assert set(routes) - {route for route, _ in links} == set(), (
        "no page of the demo links to these"
    )
