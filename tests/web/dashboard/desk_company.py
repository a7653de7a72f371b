"""A help desk: a model whose price is unknown, and code that waits for a manager's signal."""

import asyncio
import contextlib
import threading

from crewlet import Client
from tests.doubles import Answer, Vendor
from tests.end_to_end.harness import until
from tests.web.dashboard import site

COMPANY = """
name: Fern
project: FERN
space: handbook
artifacts: true
budget: {{day: 50 USD}}
retry: {{attempts: 1}}
models:
  main: {{openai: house-model, base_url: "{url}/v1", context_tokens: 100000}}
roles:
  - {{name: Ada, kind: human}}
  - name: Support
    goal: Answer every customer within an hour.
    handler: {{agent: {{models: [main]}}}}
    schedules: [{{name: summary, cron: 0 9 * * MON-FRI, text: Sum up yesterday's complaints}}]
  - name: Billing
    goal: Refund what was paid twice.
    handler: {{python: "tests.web.dashboard.desk_company:bill"}}
"""


async def bill(turn):
    if "old invoice" in turn.text:
        raise RuntimeError("The archive does not answer")
    await turn.step("find the order", lambda key: 812)
    if "bank" in turn.text:
        await turn.step("call the bank", lambda key: asyncio.wait_for(turn.stopping(), 300))
    decision = await turn.wait("manager", timeout_s=3 * 86400)
    return f"The manager said {decision!r}."


@contextlib.contextmanager
def running():
    """Support answers `reply N`, or what `answers` has for a text in the last message."""
    ending = threading.Event()
    answers = {}

    def model(asked):
        last = str(asked.messages[-1])
        if "Take your time" in last and "Go on" not in last:
            ending.wait(120)
        known = (answer for text, answer in answers.items() if text in last)
        return Answer(next(known, f"reply {len(vendor.seen)}."), usage=(3000, 200))

    vendor = Vendor(model)
    with vendor.serving(), site.running(COMPANY.format(url=vendor.url)) as started:
        started.answers = answers
        try:
            yield started
        finally:
            ending.set()


def send(node, name, text, handle="support", **more):
    message = {"text": text, "sender": "ada", "conversation": name, "for_chat": True}
    node.call("send", handle=handle, **message, **more)
    return f"/chat?seat={handle}&name={name}"


def has_answered(node, name, count):
    def states():
        page = Client(node.data).history("support", name, limit=200)
        return [one.state for one in page.exchanges]

    until(lambda: len(found := states()) == count and {*found} <= {"done", "failed"}, 60)


def say(node, name, *texts):
    """Send each text when the one before it has its answer."""
    for text in texts:
        Client(node.data).request("support", text, sender="ada", conversation=name)
    return f"/chat?seat=support&name={name}"
