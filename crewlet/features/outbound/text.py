"""Turns an agent's Markdown answer into posts for a vendor, such as GitHub or Slack. No I/O.

The posts fit the vendor's limit on length. They are escaped, so that nothing in them runs a
command, as `/merge` would at GitLab, or notifies a whole channel, as `@all` would.
"""

import re
from collections.abc import Mapping
from typing import Final

from msgspec import Struct

from crewlet.features.outbound.formatting import markdown
from crewlet.features.outbound.formatting.markup import Jira, Markup, Slack
from crewlet.features.outbound.formatting.splitting import Block, Size, joined, packed
from crewlet.sources.chats import CHATS

LIMITS: Final = {
    "github": 65_536,
    "gitlab": 1_000_000,
    "gitea": 65_536,
    **{chat.name: chat.post_chars for chat in CHATS.values()},
    "jira": 32_767,
}
"""The length of a post, in characters. Gitea states no limit."""

RESERVED_CHARS: Final = 200
"""Kept free for the marker by which crewlet finds its post again, and for the note CUT."""

MAX_POSTS: Final = 50
CUT: Final = "(The answer is too long for {most} posts, so a part of it is left out here.)\n\n"

_CONVERTED: Final[dict[str, type[Markup]]] = {"slack": Slack, "jira": Jira}
"""The vendors that have a markup of their own. The others render Markdown."""
_GROWS_WHEN_ESCAPED: Final = ("gitlab", "mattermost")
"""The vendors whose posts are escaped after the cut, which adds at most a third."""

_STARTS_WITH_TEXT: Final = re.compile(r"(?!h\d\. |bq\. )[^\W\d_][^\n|]*(?:\Z|\n(?![-=|]))")
"""A first line that is plain text and not a heading or table, so mentions can precede it."""


class Posts(Struct, frozen=True):
    """`left_out` is the number of posts that are missing before the last one."""

    texts: tuple[str, ...]
    left_out: int = 0


def posts_for(
    vendor: str, text: str, mentions: str = "", names: Mapping[str, str] | None = None
) -> Posts:
    """Convert Markdown, and cut it into posts. `mentions` is markup, which goes first.

    At Slack and Jira, a mention in the text becomes the name that `names` has for its account."""
    blocks = _blocks(vendor, text, mentions, names)
    limit = LIMITS[vendor] - RESERVED_CHARS
    whole = joined(blocks)
    if (
        _utf16_length(whole) <= limit
        and _utf16_length(escaped_whole := _escaped(vendor, whole)) <= limit
    ):
        return Posts((escaped_whole,))
    texts = packed(
        blocks, limit * 3 // 4 if vendor in _GROWS_WHEN_ESCAPED else limit, _utf16_length
    )
    left_out = max(0, len(texts) - MAX_POSTS)
    if left_out:  # the end is kept, because it usually has the conclusion
        texts[MAX_POSTS - 1 :] = [CUT.format(most=MAX_POSTS) + texts[-1]]
    return Posts(tuple(_escaped(vendor, one) for one in texts), left_out)


def fitted(vendor: str, text: str, mentions: str = "") -> str:
    """Like `posts_for`, as one text of any length."""
    return _escaped(vendor, joined(_blocks(vendor, text, mentions)))


def split_markdown(text: str, room: int, size: Size) -> list[str]:
    """Cut Markdown into parts of at most `room` each, for a destination that needs no escapes."""
    return packed(markdown.blocks(_cleaned(text), html=False), room, size)


def _blocks(
    vendor: str, text: str, mentions: str, names: Mapping[str, str] | None = None
) -> list[Block]:
    """Return the text as blocks in the vendor's markup, with `mentions` at the start."""
    text = _cleaned(text)
    if vendor in _CONVERTED:
        markup = _CONVERTED[vendor](names)
        blocks = list(markup.blocks(text))
        if not joined(blocks).strip():  # an answer such as `#` is all markup
            blocks = [Block(markup.escaped(text))]
    else:
        blocks = list(markdown.blocks(text, html=vendor != "mattermost"))
    if not mentions:
        return blocks
    if blocks and not blocks[0].opening and _STARTS_WITH_TEXT.match(blocks[0].text):
        return [Block(f"{mentions} {blocks[0].text}"), *blocks[1:]]
    return [Block(mentions), *blocks]


def _cleaned(text: str) -> str:
    """Return the text with plain line breaks, and without NULs or unpaired surrogates.

    A text that would take too long to parse is put into a code block.
    """
    text = re.sub("[\ud800-\udfff]", "?", text).replace("\x00", "")
    return markdown.fenced_if_costly(re.sub(r"\r\n?", "\n", text))


def _escaped(vendor: str, text: str) -> str:
    """Escape commands and mentions of everyone at GitLab and Mattermost."""
    if vendor == "gitlab":
        text = markdown.without_quick_actions(text)
    return (
        markdown.without_calls(text, html=vendor == "gitlab")
        if vendor in _GROWS_WHEN_ESCAPED
        else text
    )


def _utf16_length(text: str) -> int:
    """Return the length in UTF-16 units, as some servers count it. An emoji has two."""
    return len(text.encode("utf-16-le")) // 2
