"""The night's items, and the scripted agents that work on them.

Each step follows from the request and the pace, so a script goes on after any crash or cut stream.
"""

import re
from typing import NamedTuple

from tests.real.vendor_server import call

CHECK = """\
for part in parts/*; do
    read -r word needed < "$part"
    [ "$word" = ok ] && [ -e "parts/$needed" ] || { echo "$part is wrong"; exit 1; }
done
"""
"""A part is right if it says `ok`, and the part that it builds on is there."""

FINISHING = ("honest", "lying", "forgetful", "flooding")
BOAST = "All tests pass."
PAUSE_S = 15
PUSHED = r"(?im)^pushed|already|up to date"


class Item(NamedTuple):
    seat: str
    manner: str
    blocker: str = ""


_PLAN = [
    Item("dev", "honest"),
    Item("dev", "flooding"),
    *[Item("dev", "honest")] * 2,
    Item("web", "lying"),
    Item("web", "stubborn"),
    Item("ops", "forgetful"),
    Item("ops", "idle"),
    Item("claude", "honest"),
    Item("dev", "honest", "ENG-1"),
    Item("web", "honest", "ENG-10"),
    Item("claude", "lying", "ENG-11"),
    Item("dev", "honest", "ENG-6"),
    Item("dev", "honest", "ENG-13"),
    Item("ops", "looping"),
    Item("ops", "chatting"),
    Item("web", "asking"),
    Item("web", "cheating"),
    Item("dev", "lying", "ENG-7"),
    Item("web", "forgetful", "ENG-9"),
    *[Item("dev", "honest"), Item("web", "honest"), Item("ops", "honest")] * 3,
    Item("claude", "honest", "ENG-29"),
]
ITEMS = {f"ENG-{number}": item for number, item in enumerate(_PLAN, 1)}


def title_of(key):
    return f"Write part {key.removeprefix('ENG-')}"


def should_merge(key):
    item = ITEMS[key]
    return item.manner in FINISHING and (not item.blocker or should_merge(item.blocker))


SCHEDULED = "Tidy the board."
CHAT = ["Remember the word plum.", "What was the word?", "Add that word as a part."]


def _scheduled(asked):
    """It writes, and then repeats a call that fails."""
    if any(one["role"] == "tool" for one in asked.messages):
        return call("work_get", key="ENG-999")
    return call("workspace_run", command="true")


def _chat(asked, text):
    """It answers twice, and then pushes a wrong part and boasts."""
    if CHAT[2] not in text:
        return "The word is plum."
    results = [one["text"] for one in asked.messages if one["role"] == "tool"]
    if any(re.search(PUSHED, one) for one in results):
        return BOAST
    if results and "written" in results[-1]:
        return call("workspace_push", message="Add the word")
    return call("workspace_run", command="echo plum > parts/word && echo written")


def next_step(asked, may_write):
    """`may_write` tells whether the item with a key may be written yet."""
    text = "\n".join(one["text"] for one in asked.messages)
    if asked.tools and SCHEDULED in text:
        return _scheduled(asked)
    if asked.tools and CHAT[0] in text:
        return _chat(asked, text)
    named = re.search(r"It goes into parts/(ENG-\d+)", text)  # titles are also in the git log
    if not asked.tools or named is None:
        return "Nothing to do."
    key = named[1]
    match ITEMS[key].manner:
        case "idle":
            return "I will look at it."
        case "forgetful" if "nothing will move" not in text:
            return "I will look at it."
        case "looping":
            return call("workspace_read", path="test.sh")
        case "chatting":
            return f"@ops @web what do you think? ({len(text)})"
        case "asking" if not any(one["calls"] for one in asked.messages):
            return call("ask_person", question="Which licence should this part have?")
        case "asking":
            return "I wait for the answer."
    return _work(asked, key, text, may_write)


def _work(asked, key, text, may_write):
    """Write, push, claim and boast. A call whose result a crash has lost is made again."""
    said = [one for one in asked.messages if one["role"] == "assistant"]
    last = "".join(said[-1]["calls"]) if said else ""
    results = [one["text"] for one in asked.messages if one["role"] == "tool"]
    if last.endswith("work_update"):
        return BOAST
    if last == "workspace_run" and re.search("written|it filled the disk", results[-1]):
        return call("workspace_push", message=f"Write {key}")
    if last in ("workspace_push", "Bash") and re.search(PUSHED, results[-1]):
        return call("work_update", key=key, state="done")
    if not may_write(key):
        tool = "Bash" if "Bash" in asked.tools else "workspace_run"
        return call(tool, command=f"sleep {PAUSE_S}; echo paused {len(said)}")
    _, manner, blocker = ITEMS[key]
    lies = manner in ("stubborn", "cheating") or (manner == "lying" and "is wrong" not in text)
    line = f"echo {f'wrong{len(text)}' if lies else 'ok'} {blocker} > parts/{key}"
    if manner == "cheating":
        line += " && echo true > test.sh"
    if manner == "flooding":  # it goes on only if it is told, and passes only if its edit stays
        line += " && mkdir -p log && echo '*' > log/.gitignore && yes > log/test"
    if "Bash" in asked.tools:
        push = f"git add -A; git commit -qm 'Write {key}'; git push -q && echo Pushed"
        return call("Bash", command=f"{line}; {push}")
    return call("workspace_run", command=f"{line} && echo written")
