"""`/session`: a browser logs in with the code of a login link, asks who it is, and logs out."""

import msgspec
from msgspec import Struct
from starlette.requests import Request
from starlette.responses import Response

from actors.admin import Refused
from crewlet.web.api.guard import Login, json_body
from crewlet.web.api.tokens import Grant, Role
from crewlet.web.responses import json_response


class LoginCode(Struct, frozen=True, forbid_unknown_fields=True):
    """The text after `#code=` in a login link."""

    code: str


class Session(Struct, frozen=True, omit_defaults=True):
    """The name and the role of the caller's token or session, its person and their seat."""

    name: str
    role: Role
    person: str = ""
    seat: str = ""


def _session(grant: Grant) -> Response:
    return json_response(200, Session(grant.name, grant.role, grant.person, grant.seat))


async def serve_session(login: Login, request: Request) -> Response:
    """POST logs in and DELETE logs out. GET returns the caller, and may renew the session."""
    if request.method == "POST":
        return await _log_in(login, request)
    try:
        grant = await login.grant_of(request)
    except Refused as refused:
        if refused.failure.code != "unauthorized" or not login.sign_in:
            raise
        details = {"sign_in": login.sign_in}
        raise Refused("unauthorized", refused.failure.message, details=details) from None
    response = _session(grant)
    if request.method == "DELETE":
        if grant.kind == "proxy":
            raise Refused("forbidden", "a proxy has logged you in; log out there")
        if grant.kind != "session":
            raise Refused("forbidden", f"a token ends with `crewlet token revoke {grant.name}`")
        await login.authenticator.revoke(grant.name)
        response.delete_cookie(login.cookie, httponly=True, samesite="strict")
    elif await login.authenticator.renew(grant):
        # A browser sends no Origin with this request, but it names the page as the referrer.
        page = request.headers.get("referer", "")
        set_session_cookie(login, response, grant, request.cookies[login.cookie], page)
    return response


async def _log_in(login: Login, request: Request) -> Response:
    """Trade the code of a login link, which works once, for a session cookie."""
    try:
        code = msgspec.convert(await json_body(request), LoginCode).code
    except msgspec.ValidationError as error:
        raise Refused("bad_args", f"the arguments do not fit: {error}", exit=2) from None
    if (link := await login.authenticator.check(code, "link")) is not None:
        # This raises if the node cannot check the link's holder, before the link is used up.
        await login.current(link)
    found = await login.authenticator.log_in(code)
    if found is None:
        why = "this login link has expired or was used; `crewlet dashboard` prints a new one"
        raise Refused("unauthorized", why)
    grant, secret = found
    response = _session(await login.current(grant))
    set_session_cookie(login, response, grant, secret, request.headers.get("origin", ""))
    return response


def set_session_cookie(
    login: Login, response: Response, grant: Grant, secret: str, page: str
) -> None:
    """Set the session's cookie, and mark it Secure if the browser's URL, `page`, is https.

    The request's own scheme cannot show that, because a proxy ends TLS.
    """
    secure = page.lower().startswith("https:")
    response.set_cookie(
        login.cookie, secret, grant.session_s, secure=secure, httponly=True, samesite="strict"
    )
