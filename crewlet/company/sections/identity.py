"""`iam` and `first_admin`: whether people have logins and roles of their own."""

from typing import Final

from crewlet.company.key import Key
from crewlet.company.reader import SectionValues
from crewlet.company.section import CompanySection, Field
from crewlet.company.sections.directory import Directory

_IAM: Final = Key(
    shape="flag",
    default="false",
    example="true",
    about="Give people logins and roles; only approvers and admins then answer requests. "
    "Without it, only the node's user makes tokens; `init` turns it on.",
)

_FIRST_ADMIN: Final = Key(
    example="boss",
    about="The human seat whose person is an admin, not an operator, when `iam` is first set.",
)


def _first_admin(top: SectionValues, directory: Directory) -> str:
    if not top.line("first_admin"):
        return ""
    handle = directory.handle(top.line("first_admin"), top, "first_admin")
    if handle and directory.by_handle[handle].is_agent:
        directory.report.add(*top.at("first_admin"), f"{handle} is an agent; name a human seat")
    elif not top.flag("iam"):
        directory.report.add(*top.at("first_admin"), "it has no effect without `iam: true`")
    return handle


SECTION: Final = CompanySection(
    tables={"company": {"iam": _IAM, "first_admin": _FIRST_ADMIN}},
    fields={
        "iam": Field(lambda top, _: top.flag("iam")),
        "first_admin": Field(_first_admin),
    },
)
