"""Steps of a model that asks a person in a chat. It knows only what its request contains."""

import re

from tests.features.landing.checks.shop import call

QUESTION = call("ask_person", question="Which colour?")


def repeating(acme, *steps):
    """Return a task whose model takes the steps, and then names the last colour it has read."""
    task = acme.task()
    left = list(steps)

    def plan(asked):
        colours = re.findall("cyan|mauve", str(asked.messages))
        return left.pop(0) if left else f"It is {colours[-1] if colours else 'unknown'}."

    acme.plans[task] = plan
    return task


def asked_by(acme, seat, step=QUESTION):
    """Return a task for the lead, in which this seat takes the step."""
    task = repeating(acme, step)
    return task if seat == "lead" else repeating(acme, call("a2a_ask", handle=seat, brief=task))
