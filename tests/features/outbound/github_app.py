"""GitHub's side of an app's login. It refuses what docs.github.com says that GitHub refuses.

The rules are from "Generating a JSON Web Token (JWT) for a GitHub App" and "Generating an
installation access token for a GitHub App".
"""

import json
from datetime import timedelta
from email.utils import format_datetime
from functools import cache

import jwt
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import rsa
from httpx2 import Response

from .vendors import TOKENS, Vendors

CLIENT_ID, APP_ID, INSTALLATION = "Iv23liTest", 12, 34


@cache
def private_key(name):
    return rsa.generate_private_key(65537, 2048)


def pem(name="app"):
    """In the format in which GitHub gives it out."""
    formats = serialization.Encoding.PEM, serialization.PrivateFormat.TraditionalOpenSSL
    return private_key(name).private_bytes(*formats, serialization.NoEncryption()).decode()


def error(status, message):
    return Response(status, json={"message": message})


class AppVendors(Vendors):
    """`minted` has the expiry of each token. `down` fails the requests for tokens."""

    def __init__(self, *args):
        super().__init__(*args)
        self.minted = {}
        self.jwts = []
        self.down = False

    def is_valid(self, token):
        return token in self.minted and self.now() < self.minted[token]

    def answer(self, request):
        credential = request.headers["authorization"].removeprefix("Bearer ")
        if request.url.path.startswith("/github/app/"):
            return error(503, "Unavailable") if self.down else self._mint(request, credential)
        if not self.is_valid(credential):
            return error(401, "Bad credentials")
        request.headers["authorization"] = f"Bearer {TOKENS['github']}"
        return super().answer(request)

    def _mint(self, request, signed):
        self.jwts.append(signed)
        try:
            claims = json.loads(
                jwt.api_jws.decode(signed, private_key("app").public_key(), ["RS256"])
            )
        except jwt.PyJWTError:
            return error(401, "A JSON web token could not be decoded")
        now = self.now()
        if not isinstance(claims.get("iat"), int) or claims["iat"] > now.timestamp():
            return error(401, "'Issued at' claim ('iat') must be an Integer, and in the past")
        if not isinstance(claims.get("exp"), int) or not 0 < claims["exp"] - now.timestamp() <= 600:
            return error(401, "'Expiration time' claim ('exp') must be in the next 10 minutes")
        if claims.get("iss") not in (CLIENT_ID, APP_ID):
            return error(404, "Integration not found")
        path = f"/github/app/installations/{INSTALLATION}/access_tokens"
        if (request.method, request.url.path) != ("POST", path):
            return error(404, "Not Found")
        if set(json.loads(request.content).get("repositories", ())) - {"app"}:
            return error(422, "There is at least one repository that is not accessible")
        token, expires = f"ghs_{len(self.minted):036}", now + timedelta(hours=1)
        self.minted[token] = expires
        body = {"token": token, "expires_at": f"{expires:%Y-%m-%dT%H:%M:%SZ}"}
        return Response(201, json=body, headers={"date": format_datetime(now, usegmt=True)})
