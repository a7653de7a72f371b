"""`iam`: whether people have logins and roles of their own."""

from __future__ import annotations

from typing import Final

from crewlet.company.key import Key
from crewlet.company.section import CompanySection, Field

_IAM: Final = Key(
    shape="flag",
    default="false",
    example="true",
    about="Give people logins and roles; only approvers and admins then answer requests.",
)

SECTION: Final = CompanySection(
    tables={"company": {"iam": _IAM}},
    fields={"iam": Field(lambda top, _: top.values.get("iam") is True, after_upgrade=True)},
)
