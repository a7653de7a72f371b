"""Finds the receipts of questions to colleagues in an answer, which are not for people. No I/O.

A receipt is the result of `turn.ask`, or the output of `crewlet ask` in any format.
"""

import re
from typing import Final

from crewlet.common.wording import ASK_RECEIPT

_TEXT: Final = ASK_RECEIPT.format(handle=r"[\w-]{1,63}", channel=r"([\w-]{1,80})")
_RECEIPT: Final = re.compile(
    rf"^(?:handle +[\w-]+\nnote +)?{_TEXT}$"
    rf'|^(?:\[\s*)?\{{\s*"handle": ?"[\w-]+",\s*"note": ?"{_TEXT}"\s*\}}(?:\s*\])?$',
    re.MULTILINE,
)


def channels_in(text: str) -> list[str]:
    return re.findall(_TEXT, text)


def without_receipts(answer: str) -> str:
    return _RECEIPT.sub("", answer).strip("\n")
