"""A program that uses the broker's released interface, run with the code of any version.

    broker_program.py fill|settle|read|start URLS REPLICAS

`fill` stores mailboxes in every state, `settle` works as a second owner, `read` waits in a fetch,
and `start` only starts.
"""

import asyncio
import os
import sys

from actors import delivery, failpoints
from actors.delivery import Done, Mailbox, Retry
from crewlet import topics
from crewlet.broker import JetStreamBroker

try:
    from crewlet.broker.jetstream.wire.dial import Address
except ImportError:
    try:
        from crewlet.broker.jetstream.dial import Address
    except ImportError:  # release 0.1.0
        from crewlet.broker.dial import Address

HandBack = getattr(delivery, "Requeue", None) or delivery.HandBack

BROKER_LIMIT = 30


def audit_of(seat):
    return Mailbox(topics.inbox(seat), "audit")


NOTES = Mailbox("crewlet.agent.plain.notes", "audit")


async def publish(broker, mailboxes, numbers):
    """Ensure the mailboxes, which share a topic, and publish a message for each number."""
    for mailbox in mailboxes:
        await broker.ensure(mailbox)
    topic = mailboxes[0].topic
    for number in numbers:
        await broker.publish(topic, b"%d" % number, message_id=f"{topic}:{number}")


async def take(broker, attachment, count):
    taken = []
    while len(taken) < count:
        taken += await broker.fetch(attachment, count - len(taken), 5)
    return taken


async def work(broker, mailbox, plan):
    """One letter a message: d is done, h is in flight, r waits for a retry, t does so after its
    second delivery, and x has reached the broker's limit of deliveries."""
    attachment = await broker.attach(mailbox, 1)
    for letter in plan:
        (delivery,) = await take(broker, attachment, 1)
        for _ in range({"t": 1, "x": BROKER_LIMIT - 1}.get(letter, 0)):
            await broker.settle([(delivery, HandBack())])
            (delivery,) = await take(broker, attachment, 1)
        if letter != "h":
            verdict = {"d": Done(), "x": HandBack()}.get(letter, Retry(3600))
            await broker.settle([(delivery, verdict)])


async def fill(broker):
    async def seat(handle, count, own, other=None):
        mailboxes = [topics.inbox_of(handle), *([] if other is None else [audit_of(handle)])]
        await publish(broker, mailboxes, range(count))
        for mailbox, plan in zip(mailboxes, (own, other), strict=False):
            await work(broker, mailbox, plan)

    await seat("empty", 0, "")
    await seat("plain", 6, "drdh")
    await seat("ahead", 5, "ddhd", "d")
    await seat("behind", 3, "", "ddh")
    await seat("busy", 40, "d" * 5 + "t" + "d" * 34, "")
    await seat("exhausted", 3, "xd", "dd")
    await seat("hidden", 3, "xdh", "xdh")
    await publish(broker, [audit_of("late")], range(2))
    await publish(broker, [topics.inbox_of("late")], [2])
    await publish(broker, [audit_of("unowned")], range(2))
    await publish(broker, [NOTES], range(2))


async def settle(broker):
    mailbox = topics.inbox_of("dev")
    await publish(broker, [mailbox], range(3))
    attachment = await broker.attach(mailbox, 2)
    deliveries = await take(broker, attachment, 3)
    await broker.settle(list(zip(deliveries, (Done(), Retry(3600), Done()), strict=True)))
    await broker.release(attachment)


async def read(broker):
    attachment = await broker.attach(topics.inbox_of("empty"), 0)
    while True:
        await broker.fetch(attachment, 1, 60)


async def main(verb, urls, replicas):
    failpoints.arm(os.environ.get(failpoints.VARIABLE, ""))
    address = Address(tuple(urls.split(",")), name=verb)
    broker = JetStreamBroker(address, replicas=int(replicas), patience_s=60)
    await broker.start()
    if verb != "start":
        await {"fill": fill, "settle": settle, "read": read}[verb](broker)
    await broker.stop()


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
