"""The claims of a schedule's fires, and the tasks that wait for its two paused seats."""

from tests.end_to_end.harness import until
from tests.released.checkout import WITH_ALL_NAMES, checkout
from tests.upgrade.deployment import Deployment, role

SCHEDULE = "schedules: [{name: each minute, cron: '* * * * *', text: Look}]"
SEATS = ("s1", "s2")


def write(folder, cleanup):
    roles = "".join(role(seat, SCHEDULE) for seat in SEATS)
    old = Deployment(folder / "company", roles, checkout(folder / "code", WITH_ALL_NAMES), cleanup)
    node = old.up()
    for seat in SEATS:
        node.call("seat.pause", handle=seat)
    until(lambda: all(node.call("inbox.peek", handle=seat) for seat in SEATS), 150, why="a fire")
    node.kill()
    return old.data
