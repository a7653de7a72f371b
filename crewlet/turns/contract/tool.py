"""A tool, the result of a call, and the error of a source that cannot list its tools."""

from collections.abc import Iterable, Mapping
from typing import Any

from msgspec import Struct

from crewlet.errors import SeatBlocked


class Tool(Struct, frozen=True, kw_only=True):
    """A tool that a seat may use. `parameters` is the JSON schema of its arguments.

    - `writes`: a call has an effect, so it is logged under the seat's fence before it is made.
    - `read_only`: a server's tool is known to change nothing. `read` names it exactly, or the
      server says so.
    - `idempotent`: a call with an unknown outcome may be made again.
    - `insiders`: offered only if seats of the company sent all events of the turn.
    - `setting`: the key of the company file that decides `insiders`, or empty.
    - `approve`: a person must approve each call.
    - `key_argument`: the argument that receives an idempotency key, or empty.
    - `operation`: that key is the operation id of a state log.
    - `exact_argument`: the argument that is set to true if Python code makes the call, or empty.
      Models fill unused arguments with empty values, which a tool must then ignore.
    - `outline`: a shorter schema, without `key_argument`, that the model loop sends instead.
    - `max_calls`: the most calls in one turn, or 0 for no limit of its own.
    - `private`: only the seat sees the effect of a write, so it answers no one.
    - `server`: the name of its MCP server, or empty.
    - `instructions`: what that server says about the use of all its tools. See `instructions_of`.
    - `needed`: set for a tool that is of use only at times. The model loop offers it only if this
      is true, but always accepts its call.
    - `finishes`: a turn needs it to hand in its work, so a few calls may pass the turn's limit.
    - `item_argument`: names an item. If set, `finishes` holds only for the turn's own item.
    """

    name: str
    description: str
    parameters: Mapping[str, Any]
    writes: bool = False
    idempotent: bool = False
    insiders: bool = False
    setting: str = ""
    approve: bool = False
    key_argument: str = ""
    max_calls: int = 0
    operation: bool = False
    exact_argument: str = ""
    outline: Mapping[str, Any] | None = None
    private: bool = False
    server: str = ""
    instructions: str = ""
    needed: bool | None = None
    finishes: bool = False
    item_argument: str = ""
    read_only: bool = False


class Image(Struct, frozen=True):
    """An image in a result. `data` is base64; `media_type` is image/png, jpeg, gif or webp."""

    media_type: str
    data: str


class ToolResult(Struct, frozen=True):
    """The result of a call. `unknown` means that it was cut off and may have taken effect.

    `text` has a line such as `[image 1: image/png, 48 KB]` in the place of each of `images`.
    `replayed`: an earlier attempt of the turn made this writing call, and this is its result.
    `notice`: what crewlet adds for the caller, such as that the tool's server was restarted.
    `whole`: the text has a limit of its own, so a model gets it uncut.
    `withheld`: the call was not made, because the model must read this text first.
    `exit_code`: that of a command which the call has run. Unless it is 0, the step shows a failure.
    `uncut`: the whole of a text that the tool has shortened, which `read_more` then serves.
    `masked`: the lines of the text in which `***` stands for a secret.
    """

    text: str
    failed: bool = False
    unknown: bool = False
    images: tuple[Image, ...] = ()
    replayed: bool = False
    notice: str = ""
    whole: bool = False
    withheld: bool = False
    exit_code: int = 0
    uncut: str = ""
    masked: frozenset[str] = frozenset()


class ToolsUnavailable(SeatBlocked):
    """A source cannot list its tools. The seat is held with the reason, and its messages wait."""

    def __init__(self, reason: str, *, fix: str = "") -> None:
        fix = fix or "check the seat's `tools:`; `crewlet tools ls` tries them"
        super().__init__(reason, fix=fix)


def instructions_of(tools: Iterable[Tool]) -> str:
    """Return the instructions of these tools' servers for a system message, or ''."""
    texts = {tool.server: tool.instructions for tool in tools if tool.instructions}
    return "\n\n".join(
        f"The tool server {server} says this about its tools ({server}__*):\n{text}"
        for server, text in sorted(texts.items())
    )
