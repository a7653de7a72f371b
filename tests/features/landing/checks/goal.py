"""A goal of four parts on a real node, with a dependency, a failed check and a question."""

from tests.features.landing.checks.shop import PUSH, call, claim, mend, run, work

WISH = "Our clients are billed from one file of hours."
SEATS = {
    "lead": {"repo": "none", "role": {"manages": ["dev"]}},
    "dev": {"check": "sh check.sh", "merge": "auto"},
}
PARTS = {
    "ENG-2": {"title": "Store the hours"},
    "ENG-3": {"title": "Sum them by client", "blocked_by": ["ENG-2"]},
    "ENG-4": {"title": "Round each entry"},
    "ENG-5": {"title": "Write the help"},
}
QUESTION = {"text": "How do we round?", "options": ["Exact minutes", "Up to a quarter hour"]}


def start(shop):
    """File the goal as ENG-1, without an assignee. ENG-4 will wait for Ada's answer."""
    shop.plans |= {
        "ENG-1": _lead(),
        "ENG-2": work("echo hours > store.txt"),
        "ENG-3": work("echo 'needs store.txt' > sum.txt"),
        "ENG-4": [
            call("work_comment", key="ENG-4", ask="ada", **QUESTION),
            "I wait for Ada.",
            run("echo 6 > round.txt"),
            PUSH,
            claim(),
            "Entries are rounded to six minutes.",
        ],
        "ENG-5": [*work("echo BUG > help.txt"), *mend("echo help > help.txt")],
    }
    shop.write("work.new", title="Build a time sheet", body=WISH)


def _lead():
    """It closes the goal only when the node asks it to."""
    splitting = [
        call("work_create", parent="ENG-1", assignee="dev", **one) for one in PARTS.values()
    ]
    closing = [call("work_update", key="ENG-1", state="done"), "The time sheet is finished."]

    def answer(asked):
        if splitting:
            return splitting.pop(0)
        is_asked = any("set ENG-1 to done" in one["text"] for one in asked.messages)
        return closing.pop(0) if is_asked else "I wait for the parts."

    return answer
