"""Check signatures and tokens in constant time, and mask tokens in bodies before storing them."""

import base64
import hashlib
import hmac
import re
from codecs import BOM_UTF8
from typing import Final

_JSON: Final = re.compile(rb'("token"[ \t\r\n]{0,9}:[ \t\r\n]{0,9}")[^"\\]{0,500}(?=")')
_IN_FORM: Final = re.compile(rb"((?:^|&)token=)[^&]{0,500}")
_JSON_IN_FORM: Final = re.compile(
    rb"(%22token%22(?:%20|\+){0,9}(?:%3A|:)(?:%20|\+){0,9}%22)[^&%]{0,500}(?=%22)", re.IGNORECASE
)
"""A `token` in JSON that is URL-encoded in a form: `%22` is a double quote."""

_SIGNING_TOKEN: Final = b"whsec_"


def signed(
    stated: str, body: bytes, secret: bytes, *, prefix: str = "sha256=", algorithm: str = "sha256"
) -> bool:
    """Return whether `stated` is `prefix` followed by the hex HMAC of the body."""
    return _equal(stated, prefix + hmac.new(secret, body, algorithm).hexdigest()) and bool(secret)


def is_token(stated: str, secret: bytes) -> bool:
    """Return whether `stated` equals the secret. Compares digests, to hide the length too.

    A header is decoded as Latin-1 and a URL as UTF-8, so both encodings are tried.
    """
    wanted = hashlib.sha256(secret).digest()
    as_header = hashlib.sha256(stated.encode("latin-1", "replace")).digest()
    as_url = hashlib.sha256(stated.encode("utf-8", "replace")).digest()
    matches = hmac.compare_digest(as_header, wanted) | hmac.compare_digest(as_url, wanted)
    return matches and bool(secret)


def standard_signature(content: bytes, token: bytes) -> str:
    """Return the Standard Webhooks signature, or '' unless `token` is `whsec_` and a Base64 key."""
    try:
        key = base64.b64decode(token.removeprefix(_SIGNING_TOKEN), validate=True)
    except ValueError:
        return ""
    if not key or not token.startswith(_SIGNING_TOKEN):
        return ""
    return "v1," + base64.b64encode(hmac.digest(key, content, "sha256")).decode()


def signed_standard(stated: str, content: bytes, token: bytes) -> bool:
    """Return whether any of the space-separated signatures in `stated` is the token's."""
    wanted = standard_signature(content, token)
    return bool(wanted) and any(_equal(each, wanted) for each in stated.split())


def _equal(stated: str, wanted: str) -> bool:
    return hmac.compare_digest(stated.encode("utf-8", "replace"), wanted.encode())


def without_tokens(body: bytes) -> bytes:
    """Replace the value of each JSON key or form field `token` with `***`.

    Inside JSON strings, an escaped `"token"` and a `&token=` in a link are user text and stay.
    """
    if b"token" not in body.lower():
        return body
    is_json = body.removeprefix(BOM_UTF8).lstrip()[:1] in (b"{", b"[")
    for pattern in (_JSON,) if is_json else (_IN_FORM, _JSON_IN_FORM):
        body = pattern.sub(rb"\1***", body)
    return body
