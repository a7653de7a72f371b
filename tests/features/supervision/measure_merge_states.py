"""Measures what the merge states cost `work ls` and the board, against an earlier release.

    python -m tests.features.supervision.measure_merge_states FOLDER_OF_THE_RELEASE

Two nodes get the same 500 open items, and are measured in turn. The figures are medians of CPU
time: of the node and the command, or of the node and the browser.
"""

import itertools
import json
import resource
import sys
from collections.abc import Callable
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from statistics import median

import psutil

from tests.features.landing.checks.shop import Shop, running
from tests.web.dashboard.browser import Tab, chromium

GOALS, PARTS, PAIRS = 50, 9, 7
IDLE_PERCENT = 5
type Change = Callable[[Shop, int], None]
SEATS = {"dev": {"check": "sh check.sh", "merge": "auto", "sandbox": "off"}}


def fill(shop: Shop) -> None:
    """File goals with parts. Each fifth item has a comment, and each tenth goal has `automerge`."""
    shop.call("seat.pause", handle="dev")
    for number in range(GOALS):
        goal = shop.file("ada", automerge=number % 10 == 0)
        parts = [shop.file("dev", parent=goal) for _ in range(PARTS)]
        for key in parts[:2]:
            shop.write("work.comment", key=key, text="Use tabs, and mind the old clients.")


def cpu_ms(shop: Shop, act: Callable[[], object], browser: list[psutil.Process]) -> float:
    def used() -> float:
        ended = resource.getrusage(resource.RUSAGE_CHILDREN)
        total = ended.ru_utime + ended.ru_stime
        for process in (psutil.Process(shop.process.pid), *browser):
            with suppress(psutil.Error):
                total += sum(process.cpu_times()[:2])
        return total

    before = used()
    act()
    return (used() - before) * 1000


def ls(shop: Shop, *words: str) -> None:
    assert shop.command("work", "ls", *words).returncode == 0


def board(tab: Tab) -> None:
    tab.go("/work").locator(".item-card").nth(24).wait_for()


# Neither change is a verb that names its effect, which would read the states before the list does.


def change_one(shop: Shop, number: int) -> None:
    """File a closed part, after which the states of one goal and its parts are read again."""
    shop.file("ada", parent=f"ENG-{number % GOALS * 10 + 1}", state="done")


def change_all(shop: Shop, number: int) -> None:
    """Apply a revision, after which all states are read again."""
    company = json.loads((shop.folder / "company.yaml").read_text())
    shop.call("apply", text=json.dumps(company | {"mission": f"Sell {number}"}))
    until_idle(shop)


def restart(shop: Shop, number: int) -> None:
    shop.restart()
    until_idle(shop)


def until_idle(shop: Shop) -> None:
    """Wait until the node has done its background work, in which it reads the states."""
    while psutil.Process(shop.process.pid).cpu_percent(interval=0.5) > IDLE_PERCENT:
        pass


def main(release: Path) -> None:
    with ExitStack() as stack:
        shops = [stack.enter_context(running(SEATS, code=code)) for code in (release, None)]
        for shop in shops:
            fill(shop)
        assert shops[1].command("work", "ls", "-n", "0").stdout.count(b"will ask") >= 2 * GOALS
        numbers = itertools.count()

        def measure(name: str, acts: list[Callable[[], object]], *more: Change) -> None:
            children = psutil.Process().children(recursive=True)
            browser = [one for one in children if "chrom" in one.name()]
            for change in (change_one, change_all, *more):
                pairs: list[list[float]] = []
                for number in itertools.islice(numbers, PAIRS):
                    pairs.append([])
                    for shop, act in zip(shops, acts, strict=True):
                        change(shop, number)
                        pairs[-1].append(cpu_ms(shop, act, browser))
                report(f"{name}, {change.__name__}", pairs)

        measure("work ls", [partial(ls, shop) for shop in shops])
        measure("work ls -n 0", [partial(ls, shop, "-n", "0") for shop in shops], restart)
        browser = stack.enter_context(chromium())
        tabs = [Tab(browser, shop.link()) for shop in shops]
        measure("the board", [partial(board, tab) for tab in tabs])


def report(name: str, pairs: list[list[float]]) -> None:
    old, new = (median(side) for side in zip(*pairs, strict=True))
    ratio = median(new / old for old, new in pairs)
    print(f"{name}: {old:.0f} ms before, {new:.0f} ms now, {ratio:.2f} times", flush=True)


if __name__ == "__main__":
    main(Path(sys.argv[1]))
