"""The Mattermost source: outgoing webhooks, slash commands and websocket frames."""

import re
from collections.abc import Mapping
from typing import Any, Final

from crewlet.sources import fields
from crewlet.sources.body import Unreadable, decode, decode_form, header, is_form
from crewlet.sources.mattermost import posts
from crewlet.sources.mattermost.posts import PostReading
from crewlet.sources.notification import Notification, Parsed, Reply, Skip, Verdict
from crewlet.sources.signatures import is_token, without_tokens
from crewlet.sources.skip_reasons import PARSER_REFUSED
from crewlet.sources.source import Source, Unverified

_EVENT: Final = re.compile(r"[a-z][a-z0-9_.-]{0,63}")


class Mattermost(Source):
    """The `mattermost` source. Stateless, so one instance serves all deliveries."""

    name = "mattermost"
    contact = "mattermost_user_id"

    def verify(self, headers: Mapping[str, str], body: bytes, secret: bytes) -> bool:
        """Return whether `authenticate` accepts the delivery."""
        try:
            self.authenticate(headers, body, secret)
        except Unverified:
            return False
        return True

    def authenticate(self, headers: Mapping[str, str], body: bytes, secret: bytes) -> Any:
        """Decode the body, then check its `token` or a slash command's Authorization header.

        Each hook has its own token, so the secret may list several, separated by commas.
        """
        try:
            payload = self.decode(headers, body)
        except Unreadable:
            raise Unverified from None
        authorization = header(headers, "Authorization")
        stated = (fields.text(payload, "token"), authorization.removeprefix("Token ").strip())
        matches = False
        for token in secret.split(b","):  # compare all pairs, so timing does not reveal which
            for each in stated:
                matches |= is_token(each, token.strip())
        if not matches:
            raise Unverified
        return payload

    def payload_key(self, headers: Mapping[str, str], payload: object) -> str:
        """Return the post id. A frame and a webhook share it, so a post wakes a seat once."""
        if fields.text(payload, "event") == posts.POSTED:
            post, _ = posts.inner(fields.obj(payload, "data"), "post")
            return posts.identifier(post, "id")
        return fields.first(
            (
                posts.identifier(payload, "post_id"),
                fields.name(payload, "trigger_id"),
            )
        )

    def decode(self, headers: Mapping[str, str], body: bytes) -> Any:
        """Decode JSON or the fields of a form. Raises Unreadable."""
        return decode_form(body) if is_form(headers) else decode(headers, body)

    def reply(self, payload: object) -> Reply | None:
        """Answer a slash command with `200 {}`. Mattermost shows any other status as an error."""
        is_command = isinstance(payload, dict) and posts.is_command(payload)
        return Reply({}) if is_command else None

    def published(self, body: bytes) -> bytes:
        """Return the body with its token masked."""
        return without_tokens(body)

    def parse(self, headers: Mapping[str, str], payload: object) -> list[Parsed]:
        """Return one result. A post without ids yields a notification and a skip."""
        if not isinstance(payload, dict) or not payload:
            return [_refused("", "the payload is not a non-empty object")]
        event = fields.text(payload, "event")
        if "event" in payload and not _EVENT.fullmatch(event):
            return [_refused("", "the frame does not name its event")]
        if event:
            return _read(event, posts.of_frame(payload))
        if not {"channel_id", "user_id", "post_id"} & payload.keys():
            return [_refused("", "this is neither a frame nor an outgoing webhook")]
        command = posts.is_command(payload)
        name = posts.COMMAND if command else posts.OUTGOING
        return _read(name, posts.of_hook(payload))


def _read(event: str, reading: PostReading) -> list[Parsed]:
    """Return the notification, plus a skip if the post is malformed or has no key."""
    notification = _notification(event, reading)
    if reading.fault:
        return [notification, _refused(event, reading.fault)]
    lacks_ids = reading.from_human and not reading.address.partition
    if lacks_ids and event != posts.COMMAND:
        return [notification, _refused(event, "the post does not name its channel and id")]
    return [notification]


def _notification(event: str, reading: PostReading) -> Notification:
    address = reading.address
    facts = reading.facts
    partition = f"mattermost:{address.partition}" if address.partition else ""
    where = facts.get("channel_display_name") or facts.get("channel_name") or address.channel
    kind = "direct message" if address.direct else "message"
    happened = event.replace("_", " ")
    from_human = reading.from_human
    return Notification(
        source=Mattermost.name,
        event_type=event,
        verdict=_verdict(event, reading, partition),
        partition_key=partition,
        conversation_identity=f"mattermost:{address.identity}" if partition else "",
        sender=reading.sender,
        addressed=reading.addressed,
        subject=f"{kind if from_human else happened} in {where}" if where else happened,
        body=posts.body_of(reading) or (f"{happened} in {where}" if where else happened),
        occurrence=f"mattermost:{reading.occurrence}" if reading.occurrence else "",
        metadata=facts,
        involved=reading.involved,
        sender_follows=reading.sender_follows,
    )


def _verdict(event: str, reading: PostReading, partition: str) -> Verdict:
    """Return `wake` for a command, a webhook or an addressed post, else `follow` or `nothing`.

    `follow` tells only the conversation's followers, and needs a person's post with its ids.
    """
    if event == posts.COMMAND:
        return "wake"
    if not reading.from_human or not partition:
        return "nothing"
    if event == posts.OUTGOING or reading.addressed:
        return "wake"
    return "follow"


def _refused(event_type: str, detail: str) -> Skip:
    return Skip(source=Mattermost.name, event_type=event_type, reason=PARSER_REFUSED, detail=detail)
