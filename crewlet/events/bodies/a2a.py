"""Questions and answers between seats."""

from datetime import datetime

from msgspec import UNSET, UnsetType

from crewlet.events.bodies.turns import WorkItem
from crewlet.events.event_type import Body, event_type


@event_type("a2a_request", None, not_stored="`a2a_message_sent` has the question")
class A2ARequest(Body, frozen=True, kw_only=True):
    """A question in the inbox of the asked seat. The final text of its turn is the answer.

    - `work_item` is the work item of the asking turn.
    - `for_chat` says that a chat waits for the answer.
    - `outsider` says that the question serves an outsider's task.
    - `root` is the conversation in which the first question was asked, as `HANDLE/CONVERSATION`. If
      A asks B, and B then asks C, both questions have A's conversation.
    """

    channel_id: str
    sender: str
    recipient: str
    text: str
    work_item: WorkItem | UnsetType = UNSET
    for_chat: bool | UnsetType = UNSET
    outsider: bool | UnsetType = UNSET
    root: str | UnsetType = UNSET


@event_type(
    "a2a_message",
    None,
    not_stored="`a2a_message_sent` has the answer, and `a2a_channel_closed` a failure",
)
class A2AMessage(Body, frozen=True, kw_only=True):
    """The answer to a question, in the inbox of the seat that asked.

    - `failed` says that no answer will come. `text` is then the reason, and `sender` is empty.
    - `question` repeats the question, and `asked_in` is the asking turn's conversation. They give
      context, because the seat may have run other turns since.
    - `for_chat`, `outsider` and `root` are copied from the `A2ARequest`.
    """

    channel_id: str
    recipient: str
    target: str
    text: str
    sender: str = ""
    question: str = ""
    asked_in: str = ""
    failed: bool = False
    work_item: WorkItem | UnsetType = UNSET
    for_chat: bool | UnsetType = UNSET
    outsider: bool | UnsetType = UNSET
    root: str | UnsetType = UNSET


@event_type("a2a_channel_opened", "a2a")
class A2AChannelOpened(Body, frozen=True, kw_only=True):
    """A seat asked another. `turn_id` and `work_key` belong to the asking turn."""

    channel_id: str
    agent_role: str
    requester: str
    target: str
    turn_id: str
    work_key: str
    summary: str


@event_type("a2a_message_sent", "a2a", "{summary}: {text}")
class A2AMessageSent(Body, frozen=True, kw_only=True):
    """The question or the answer of a channel, with its text."""

    channel_id: str
    agent_role: str
    sender: str
    recipient: str
    text: str
    turn_id: str
    work_key: str
    summary: str


@event_type("a2a_channel_closed", "a2a")
class A2AChannelClosed(Body, frozen=True, kw_only=True):
    """A channel was closed. Published once per channel.

    If an answer closed it, the event names that seat and turn. If the system did, it has a `reason`
    instead. `duration_s` is the time from `opened_at` to `closed_at`.
    """

    channel_id: str
    participants: tuple[str, str]
    messages: int
    opened_at: datetime
    closed_at: datetime
    duration_s: float
    summary: str
    agent_role: str = ""
    closed_by: str = ""
    turn_id: str = ""
    work_key: str = ""
    reason: str = ""
