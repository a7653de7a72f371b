"""Saves an item with its check and its diff as docs/dashboard.png."""

import sys

from tests.web.dashboard import code_company, site
from tests.web.dashboard.browser import Tab, chromium, chromium_path

PICTURE = site.ROOT / "docs" / "dashboard.png"


def main() -> None:
    if chromium_path() is None:
        sys.exit("the screenshot needs chromium on PATH")
    with code_company.running() as lumen, chromium() as browser:
        size = {"viewport": {"width": 1280, "height": 780}, "device_scale_factor": 1.5}
        tab = Tab(browser, lumen.link(), **size)
        tab.context.set_default_timeout(90_000)
        main = tab.go("/work/ENG-1")
        for text in ("Send back", "def vat(lines", "VAT is now rounded once"):
            main.get_by_text(text).first.wait_for()
        tab.scheme("light")
        tab.check()
        tab.page.screenshot(path=PICTURE)
    print(f"wrote {PICTURE.relative_to(site.ROOT)}")


if __name__ == "__main__":
    main()
