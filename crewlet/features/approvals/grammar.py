"""Reads what a person's comment means for a merge or an approval. No I/O.

The whole comment must match, and the lists are closed: a phrase that is missed costs one more
comment, but one that is misread merges work. docs/reference/approvals.md has the table.
"""

from __future__ import annotations

import re
from collections.abc import Collection
from typing import Final, Literal, TypeAlias

from msgspec import Struct

from crewlet.inbound.quotes import own_and_quoted
from crewlet.sources.mentions import has_question

Meaning: TypeAlias = Literal["go-ahead", "yes", "no", "courtesy", "words"]

RUN_ID: Final = re.compile(r"`?\b((?:approval|question|loop)-[0-9a-f]{10})\b`?")

_MENTION: Final = re.compile(
    r"<@([^<>|\s]+)[^<>]{0,99}>|\[~(?:accountid:)?([^\[\]]+)\]"
    r"|(?<!\w)@([\w./-]*\w)(?:\[bot\])?"
)
"""At Slack, at Jira, and elsewhere."""

_LEADING_MENTIONS: Final = re.compile(r"(?:(?:@[^\s,:]+|<@[^>]+>|\[~[^\]]+\])[\s,:]*)*")
_STYLED: Final = re.compile(
    r"(?:(`{1,3}|\*{1,3}|_{1,3}|[\"'])|\{\{|\u201c)([^\n]{1,60}?)(?(1)\1|(?:\}\}|\u201d))"
    r"(?=[\s.!,:;]|\Z)"
)
"""Code, emphasis or quotation marks around a few words, as in a copy from the question."""

_PLAIN_YES: Final = re.compile(r"(?:yes|approved?)[\s.!]*", re.IGNORECASE)
_NO: Final = re.compile(r"no[ \t]*(?:$|[.!,:;\n]\s*(.*))", re.IGNORECASE | re.DOTALL)

_WAY_TO_ANSWER: Final = re.compile(
    rf"\b(?:(?<!omment `)yes|crewlet (?:refuse|answer)|run answer \S+) {RUN_ID.pattern}"
)
"""Each request has one. An agent's reply can have the id too, or end with the node's advice."""

_ELLIPSIS: Final = re.compile(r"\. ?\.|\u2026")
_IGNORED: Final = re.compile(r"[\s.,!:\ufe0f\U0001f3fb-\U0001f3ff]+")
_PHRASE: Final = re.compile(
    r"\b(?:(?P<merge>(?:please )?merge it|please merge|ship it)"
    r"|(?P<approve>approved?)"
    r"|(?P<yes>yes(?: please(?! merge| approve))?))\b(?! work| job| now)"
    r"|\b(?:lgtm|sgtm|looks? (?:good|great|fine)(?: to me)?|approved?|yes|ok(?:ay)?|ship ?it"
    r"|(?:all )?good(?: to go)?|fine|great|nice|perfect|thanks|thank you|thumbsup|rocket|tada)"
    r"(?: work| job| now)?\b|\+1|[\u2705\U0001f44d\U0001f680\U0001f389]"
)
"""A phrase without a named group is courtesy."""

_ORDER: Final = re.compile(r"approve(?!d)|merge|ship it", re.IGNORECASE)
"""The go-aheads that tell the node what to do. "Approved" also answers "Do you approve?"."""

_LIKE_AN_ANSWER: Final = re.compile(
    r"\W{0,9}(?:y(?:es|eah|ep|up)?|approved?|i approve|ok(?:ay)?|sure|lgtm|go ahead|ship it|do it"
    r"|confirm(?:ed)?|no(?:pe)?|n|den(?:y|ied)|reject(?:ed)?|refused?)\b"
    r"|:?\+1\b|:(?:thumbsup|white_check_mark):|[\U0001f44d\U0001f44e\u2705]",
    re.IGNORECASE,
)


class Reading(Struct, frozen=True):
    """`text` is the reason of a no, or the words. `run_id` is the request that it names."""

    meaning: Meaning
    text: str = ""
    run_id: str = ""


class Answer(Struct, frozen=True):
    """A person's words. `run_id` is the question that they name, if any."""

    answer: Literal["yes", "no", "text"]
    text: str = ""
    run_id: str = ""


def read_comment(
    said: str,
    names: Collection[str] = (),
    own_posts: Collection[str] = (),
    *,
    for_tool: bool = False,
) -> Reading:
    """Return what a comment means by itself, for a merge or else `for_tool`.

    It may mention the `names` of the agent and the node, and quote the node's `own_posts`."""
    own, quoted = own_and_quoted(said)
    plain = read_answer(said)
    is_explicit = plain.answer != "text" and (for_tool or RUN_ID.search(own))
    if not is_explicit and _is_for_others(own, quoted, names, own_posts):
        meaning: Meaning = "words"
    elif plain.answer == "no":
        return Reading("no", plain.text, plain.run_id)
    elif is_explicit:
        meaning = "go-ahead" if "approve" in _unstyled(own).lower() else "yes"
    else:
        meaning = _by_phrases(own, for_tool=for_tool)
        if _may_answer_question(own, quoted, meaning):
            meaning = "words"
    if meaning in ("go-ahead", "yes"):
        return Reading(meaning, "", plain.run_id)
    return Reading(meaning, plain.text if plain.answer == "text" else said, plain.run_id)


def _is_for_others(
    own: str, quoted: str, names: Collection[str], own_posts: Collection[str]
) -> bool:
    """As `@bob approve`, or `yes` below a quotation of a colleague's "Let's wait"."""
    if names_in(own) - {name.casefold() for name in names}:
        return True
    if _ELLIPSIS.search(own):  # its writer hesitates
        return True
    if requests := set(RUN_ID.findall(quoted)):
        is_go_ahead = _by_phrases(own, for_tool=False) == "go-ahead"
        return len(requests) > 1 or not (_is_request(quoted) or is_go_ahead)
    return bool(quoted.strip()) and not _is_nodes(quoted, own_posts)


def _may_answer_question(own: str, quoted: str, meaning: Meaning) -> bool:
    """As `approved` below a quotation of "Do you approve the new name?".

    An agent's question can end with a sentence of the node, and so pass for its post."""
    if RUN_ID.search(own) or not has_question(quoted):
        return False
    is_order = _ORDER.search(_MENTION.sub(" ", own))
    return meaning != "go-ahead" or not (_is_request(quoted) or is_order)


def _is_request(quoted: str) -> bool:
    """As a quotation with "`yes approval-3f9c0a11d2`", also if an e-mail has wrapped it."""
    return bool(_WAY_TO_ANSWER.search(re.sub(r"[\s>]+", " ", quoted)))


def _is_nodes(quoted: str, own_posts: Collection[str]) -> bool:
    """As a quotation of "Comment `approve` to merge."

    A quotation has a part of the post. An e-mail has all of it, and a footer."""
    quote = _letters(quoted)
    posts = filter(None, map(_letters, own_posts))
    is_part = bool(quote) and "?" not in quoted
    return any(post in quote or (is_part and quote in post) for post in posts)


def _letters(text: str) -> str:
    return " ".join(re.findall(r"\w+", text))


def _by_phrases(own: str, *, for_tool: bool) -> Meaning:
    text = _STYLED.sub(r"\2", _MENTION.sub(" ", own))
    text = _IGNORED.sub(" ", RUN_ID.sub("", text, count=1).lower())
    kinds = {phrase.lastgroup for phrase in _PHRASE.finditer(text)}
    if not kinds or _PHRASE.sub("", text).strip() or (for_tool and "merge" in kinds):
        return "words"
    if kinds & {"merge", "approve"}:
        return "go-ahead"
    return "yes" if "yes" in kinds else "courtesy"


def answer_of(read: Reading) -> Answer:
    if read.meaning in ("go-ahead", "yes"):
        return Answer("yes", "", read.run_id)
    return Answer("no" if read.meaning == "no" else "text", read.text, read.run_id)


def read_decision(said: str, *, for_tool: bool = False) -> Answer:
    """Read a text that is given to one request, as by a command. It can be for no other reader."""
    plain = read_answer(said)
    return answer_of(read_comment(said, for_tool=for_tool)) if plain.answer == "text" else plain


def read_answer(said: str) -> Answer:
    """Read the plain answers, which each kind of request takes.

    A yes stands alone, so "yes, but test it first" is text. A no may give a reason. Quoted words
    are no answer. A quoted question is the one that is answered."""
    own, quoted = own_and_quoted(said)
    text = _unstyled(own)
    named = RUN_ID.findall(text)[:1] or list(set(RUN_ID.findall(quoted)))
    run_id = named[0] if len(named) == 1 else ""
    text = RUN_ID.sub("", text, count=1).strip()
    if len(named) <= 1 and _PLAIN_YES.fullmatch(text):
        return Answer("yes", "", run_id)
    if len(named) <= 1 and (no := _NO.fullmatch(text)):
        return Answer("no", no[1] or "", run_id)
    whole = _without_leading_mentions(said)
    return Answer("text", whole if quoted else RUN_ID.sub("", whole, count=1).strip(), run_id)


def is_plain_yes(said: str) -> bool:
    """`Yes.` is one. `Yes please` is not, because it more often accepts an offer."""
    return read_answer(said).answer == "yes"


def has_typed_id(said: str) -> bool:
    """Whether the sender has named a request. A quoted id may be the agent's copy of one."""
    return bool(RUN_ID.search(own_and_quoted(said)[0]))


def is_like_an_answer(said: str) -> bool:
    """Whether its sender may believe that this message decides a question."""
    own = _unstyled(own_and_quoted(said)[0])
    return bool(_LIKE_AN_ANSWER.match(own) or RUN_ID.search(own))


def names_in(said: str) -> set[str]:
    """Return the mentioned names, in lower case."""
    return {"".join(groups).casefold() for groups in _MENTION.findall(said)}


def _without_leading_mentions(said: str) -> str:
    return _LEADING_MENTIONS.sub("", said.strip(), count=1)


def _unstyled(said: str) -> str:
    text = _without_leading_mentions(said)
    styled = _STYLED.match(text)
    return styled[2].strip() + text[styled.end() :] if styled else text
