"""Headless Chromium, and one tab on the dashboard with the checks that every page must pass."""

import contextlib
import copy
import json
import os
import re
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path
from urllib.parse import urlsplit

FLAGS = [
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--disable-quic",
    "--no-first-run",
    "--no-proxy-server",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost",
]
DESKTOP = {"width": 1440, "height": 900}
PHONE = {"width": 390, "height": 844}
WAIT_MS = 45_000

HOSTILE = (
    'javascript:window.planted=1//"><img class=planted src=/planted onerror="window.planted=1">'
    "<script class=planted>window.planted=1</script>`<b class=planted>`\u202e" + "W" * 120
)

SILENT = {"id": "far", "answered": False, "error": "no answer within 2 s", "code": "no_answer"}

_INSTANT = re.compile(r"\d{4}-\d\d-\d\dT")

_FAULTS = """() => [
  window.planted && "planted text ran",
  document.querySelector(".planted") && "planted text became an element",
  ...[...document.querySelectorAll("a[href]")]
    .filter((link) => !/^https?:$/.test(link.protocol)).map((link) => `a link to ${link.href}`),
  document.documentElement.scrollWidth > innerWidth && "the page is wider than the window",
  document.body.innerText.match(/\\[object Object]|\\bNaN\\b|\\bundefined\\b/)?.[0],
].filter(Boolean)"""


def chromium_path() -> str | None:
    names = ("chromium", "chromium-browser", "google-chrome")
    return next(filter(None, map(shutil.which, names)), None)


@contextlib.contextmanager
def chromium() -> Iterator[object]:
    from playwright.sync_api import sync_playwright

    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=chromium_path(), args=FLAGS)
        yield browser
        browser.close()


def forwarded(route):
    """Return the node's response. Like a browser, retry if it has closed the idle connection."""
    return route.fetch(max_retries=1)


def with_hostile_text(value, keep=(), key=""):
    """Prefix HOSTILE to every text, apart from instants and the values of the keys in `keep`."""
    if isinstance(value, dict):
        return {name: with_hostile_text(one, keep, name) for name, one in value.items()}
    if isinstance(value, list):
        return [with_hostile_text(one, keep, key) for one in value]
    if isinstance(value, str) and key not in keep and not _INSTANT.match(value):
        return HOSTILE + value
    return value


def with_silent_node(body):
    if isinstance(body, dict) and body.get("coverage"):
        nodes = [*body["coverage"]["nodes"], SILENT]
        return {**body, "coverage": {"nodes": nodes, "complete": False}}
    return body


class Tab:
    """A logged-in tab. `page` is playwright's; `errors` collects exceptions and CSP violations."""

    def __init__(self, browser, link: str, **options) -> None:
        self.context = browser.new_context(**{"viewport": DESKTOP, **options})
        self.context.set_default_timeout(WAIT_MS)
        self.base = link.partition("#")[0]
        self._open(link)

    def beside(self) -> Tab:
        """Another tab of the same browser."""
        other = copy.copy(self)
        other._open(self.base)
        return other

    def _open(self, link: str) -> None:
        self.page = self.context.new_page()
        self.errors: list[str] = []
        self.page.on("pageerror", lambda error: self.errors.append(str(error)))
        self.page.on("console", self._logged)
        self.page.goto(link)
        self.page.wait_for_selector(".frame, .gate")

    def _logged(self, message) -> None:
        # The browser logs every failed request; a page shows those that matter.
        expected = ("Failed to load resource", "WebSocket connection")
        if message.type == "error" and not message.text.startswith(expected):
            self.errors.append(message.text)

    def go(self, route: str):
        """Load a route such as "/turns?seat=dev", wait for its data and return `main`."""
        self.page.goto(f"{self.base}#{route}")
        self.page.reload()
        return self.settled()

    def settled(self):
        self.page.wait_for_selector("main h1")
        self.page.wait_for_selector(".connection.live")
        self.page.wait_for_selector("main .loading", state="detached")
        return self.page.locator("main")

    def rewrite(self, change: Callable[[object], object]) -> None:
        """Pass the node's answers and frames through `change`, from the next `go` on."""

        def answer(route) -> None:
            from playwright.sync_api import Error

            with contextlib.suppress(Error):  # the tab may have left the page meanwhile
                if route.request.method != "GET":
                    route.continue_()
                    return
                response = forwarded(route)
                changed = {"json": change(response.json())} if response.ok else {}
                route.fulfill(response=response, **changed)

        def socket(client) -> None:
            def frame(text: str) -> None:
                sent = json.loads(text)
                client.send(json.dumps({**change(sent), "type": sent["type"]}))

            client.connect_to_server().on_message(frame)

        def is_data(url: str) -> bool:
            path = urlsplit(url).path
            return path not in ("/", "/session") and not path.startswith("/static/")

        self.page.route(is_data, answer)
        self.page.route_web_socket("**/ws/stream", socket)

    def hostile(self, keep: tuple[str, ...] = ()) -> None:
        """Put hostile text into every field, apart from the keys in `keep`."""
        self.rewrite(lambda body: with_hostile_text(body, ("cursor", *keep)))

    def silent(self) -> None:
        """Add a node called `far` that did not answer to every coverage."""
        self.rewrite(with_silent_node)

    def check(self) -> None:
        """Fail on an exception, data that became markup, an unsafe link or a broken layout."""
        faults = self.errors + self.page.evaluate(_FAULTS)
        assert not faults, f"{self.page.url}: {faults}"

    def violations(self, axe: str) -> list[str]:
        """Return what axe-core finds on the page. `axe` is its source: the fixture `axe`."""
        self.page.evaluate(axe)
        found = self.page.evaluate("axe.run({preload: false})")["violations"]
        return [f"{one['id']}: {node['html'][:160]}" for one in found for node in one["nodes"]]

    def shot(self, name: str) -> None:
        """Check the page in light, dark and at a phone's width. If CREWLET_SCREENSHOTS names a
        folder, save a picture of each."""
        folder = os.environ.get("CREWLET_SCREENSHOTS")
        looks = {"phone": ("light", PHONE), "dark": ("dark", DESKTOP), "light": ("light", DESKTOP)}
        for look, (scheme, size) in looks.items():
            self.page.set_viewport_size(size)
            self.scheme(scheme)
            self.check()
            if folder:
                self.page.screenshot(path=Path(folder) / f"{name}-{look}.png", full_page=True)

    def scheme(self, scheme: str) -> None:
        """Switch the system to "light" or "dark", and wait until the page has followed."""
        self.page.emulate_media(color_scheme=scheme)
        self.page.wait_for_selector(f"html[data-theme={scheme}]")
        for _ in range(3):  # effects and resize observers run in the next frames
            self.page.evaluate("new Promise(requestAnimationFrame)")

    def close(self) -> None:
        self.page.unroute_all(behavior="ignoreErrors")
        self.context.close()
