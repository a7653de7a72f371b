"""How much of a request a vendor's prompt cache could serve, at four bytes a token.

All vendors cache a request's start, in the order tools, system text, messages. Anthropic stores
only up to a mark, and looks back 20 blocks from each. Vendors differ in the shortest start that
they cache; LEAST_BYTES is the common 1,024 tokens. No entry expires here.
"""

import json
from os.path import commonprefix

LEAST_BYTES = 4096
LOOKBACK = 20


def _fixed_blocks(asked):
    body = asked.body
    system = body.get("system", []) if asked.protocol == "anthropic" else [{"text": asked.system}]
    return [*body.get("tools", ()), *system]


def _blocks(asked):
    body = asked.body
    messages = body.get("messages") or body.get("input") or body["contents"]
    if asked.protocol == "anthropic":
        messages = [block for one in messages for block in one["content"]]
    said = [one for one in messages if one.get("role") not in ("system", "developer")]
    return [*_fixed_blocks(asked), *said]


def _text(blocks):
    bare = ({key: one for key, one in block.items() if key != "cache_control"} for block in blocks)
    return "".join(json.dumps(block, separators=(",", ":")) for block in bare)


def _marked_starts(blocks, lookback):
    marks = [n for n, block in enumerate(blocks, 1) if "cache_control" in block]
    return {_text(blocks[: max(0, mark - back)]) for mark in marks for back in range(lookback)}


def fixed_bytes(asked):
    return len(_text(_fixed_blocks(asked)))


def all_bytes(asked):
    return len(_text(_blocks(asked)))


def served_bytes(asked, seen):
    """`seen` has all the vendor's requests. Those before `asked` have filled its cache."""
    own = _blocks(asked)
    starts = set()
    for earlier in map(_blocks, seen[: seen.index(asked)]):
        if asked.protocol == "anthropic":
            starts |= _marked_starts(own, LOOKBACK) & _marked_starts(earlier, 1)
        else:
            starts.add(commonprefix([_text(own), _text(earlier)]))  # noqa: RUF071 - no paths
    return max((len(one) for one in starts if len(one) >= LEAST_BYTES), default=0)
