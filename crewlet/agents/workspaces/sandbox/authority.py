"""The certificate authority with which the gateway answers in a package mirror's name.

The gateway is the proxy through which a sandbox reaches the network. To add the user's login to an
HTTPS request for a mirror, it must end the TLS connection itself, and so needs a certificate for
the mirror's host. Only this process has the authority's key, and only its sandboxes trust it.
"""

import functools
import secrets
import ssl
from datetime import UTC, datetime
from ipaddress import ip_address
from tempfile import NamedTemporaryFile
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

_PEM: Final = serialization.Encoding.PEM
_KEY: Final = ec.generate_private_key(ec.SECP256R1())
_NAME: Final = x509.Name.from_rfc4514_string("CN=crewlet gateway")


@functools.cache
def certificate() -> bytes:
    """Return the authority's own certificate as PEM, for sandboxes to trust."""
    usage = x509.KeyUsage(
        key_cert_sign=True,
        digital_signature=False,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        crl_sign=False,
        encipher_only=False,
        decipher_only=False,
    )
    return _signed_certificate(_NAME, _KEY, x509.BasicConstraints(ca=True, path_length=0), usage)


@functools.lru_cache(maxsize=32)
def server_context(host: str) -> ssl.SSLContext:
    """Return a TLS server context with a certificate for `host`, a name or an IP address."""
    try:
        # Behind a proxy, npm compares the certificate of an address with the name `localhost`,
        # or on Node.js 26 with the proxy's own address.
        names: list[x509.GeneralName] = [x509.IPAddress(ip_address(host))]
        names += [x509.DNSName("localhost"), x509.IPAddress(ip_address("127.0.0.1"))]
    except ValueError:
        names = [x509.DNSName(host)]
    key = ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name.from_rfc4514_string("CN=mirror")
    password = secrets.token_hex().encode()  # `ssl` reads a key only from a file
    encryption = serialization.BestAvailableEncryption(password)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    with NamedTemporaryFile(buffering=0) as file:
        file.write(_signed_certificate(subject, key, x509.SubjectAlternativeName(names)))
        file.write(key.private_bytes(_PEM, serialization.PrivateFormat.PKCS8, encryption))
        context.load_cert_chain(file.name, password=password)
    return context


def _signed_certificate(
    subject: x509.Name, key: ec.EllipticCurvePrivateKey, *extensions: x509.ExtensionType
) -> bytes:
    """Return a signed certificate. It can be valid for a century: the key dies with the process."""
    draft = x509.CertificateBuilder(
        issuer_name=_NAME,
        subject_name=subject,
        public_key=key.public_key(),
        serial_number=x509.random_serial_number(),
        not_valid_before=datetime(2020, 1, 1, tzinfo=UTC),
        not_valid_after=datetime(2120, 1, 1, tzinfo=UTC),
    )
    for extension in extensions:
        draft = draft.add_extension(extension, critical=True)
    for identifier in (
        x509.SubjectKeyIdentifier.from_public_key(key.public_key()),
        x509.AuthorityKeyIdentifier.from_issuer_public_key(_KEY.public_key()),
    ):
        draft = draft.add_extension(identifier, critical=False)
    return draft.sign(_KEY, hashes.SHA256()).public_bytes(_PEM)
