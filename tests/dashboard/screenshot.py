"""`make screenshot`: runs a company with a week of work and saves an item as docs/dashboard.png."""

from __future__ import annotations

import sys

from tests.dashboard import site, week_company
from tests.dashboard.browser import Tab, chromium, chromium_path

PICTURE = site.ROOT / "docs" / "dashboard.png"


def main() -> None:
    if chromium_path() is None:
        sys.exit("the screenshot needs chromium on PATH")
    with week_company.running() as week, chromium() as browser:
        size = {"viewport": {"width": 1280, "height": 800}, "device_scale_factor": 1.5}
        tab = Tab(browser, week.link(), **size)
        tab.context.set_default_timeout(90_000)
        main = tab.go("/work/LUM-1")
        for text in ("kim@example.org", "Approve"):
            main.get_by_text(text).wait_for()
        tab.scheme("light")
        tab.check()
        tab.page.screenshot(path=PICTURE)
    print(f"wrote {PICTURE.relative_to(site.ROOT)}")


if __name__ == "__main__":
    main()
