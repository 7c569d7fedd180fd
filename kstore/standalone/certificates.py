"""The TLS of a member's client and peer URLs, from etcd's flags."""

import ssl
from collections.abc import Iterable
from datetime import timedelta
from pathlib import Path

from kcore.env import Env
from kcore.ip import ip_address, split_address
from kcore.network.tls import ClientTls, Identity
from kstore.server import PROTOCOLS
from kstore.standalone.flags import EtcdFlags
from kstore.urls import address_of, is_secure

VALID_DAYS = 3_650
"""How long a self-signed certificate is valid."""


def for_clients(flags: EtcdFlags, env: Env) -> ssl.SSLContext | None:
    """The context of the https client URLs, if there are any. Raises BadCertificate."""
    if not any(map(is_secure, flags.listen_client_urls)):
        return None
    if flags.cert_file and flags.key_file:
        pair = flags.cert_file, flags.key_file
    else:
        pair = _self_signed(flags.directory / 'fixtures' / 'client', flags.client_urls, env)
    return _identity(env, pair, flags.trusted_ca_file).server()


def for_peers(flags: EtcdFlags, env: Env) -> tuple[ssl.SSLContext | None, ClientTls]:
    """The contexts for listening and for dialling. Raises BadCertificate."""
    if not is_secure(flags.listen_peer_urls[0]):
        return None, None
    if flags.peer_cert_file and flags.peer_key_file:
        identity = _identity(env, (flags.peer_cert_file, flags.peer_key_file), flags.peer_trusted_ca_file)
        return identity.server(), identity.client
    pair = _self_signed(flags.directory / 'fixtures' / 'peer', flags.listen_peer_urls, env)
    unverified = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    unverified.check_hostname = False
    unverified.verify_mode = ssl.CERT_NONE
    return _identity(env, pair, None).server(), lambda: unverified


def _identity(env: Env, pair: tuple[Path, Path], ca: Path | None) -> Identity:
    verify = ssl.CERT_REQUIRED if ca else ssl.CERT_NONE
    return Identity(env, pair, (ca,) if ca else (), client_certificates=verify, protocols=PROTOCOLS)


def _self_signed(directory: Path, urls: Iterable[str], env: Env) -> tuple[Path, Path]:
    """The files of a certificate for the hosts of `urls` and of its key, which are made at the first start."""
    from cryptography import x509  # noqa: PLC0415 — only for --auto-tls
    from cryptography.hazmat.primitives import hashes, serialization  # noqa: PLC0415
    from cryptography.hazmat.primitives.asymmetric import ec  # noqa: PLC0415

    def alternative_name(host: str) -> x509.GeneralName:
        try:
            return x509.IPAddress(ip_address(host))
        except ValueError:
            return x509.DNSName(host)

    cert_file = directory / 'cert.pem'
    key_file = directory / 'private.key'
    if not env.disk.exists(cert_file):
        key = ec.generate_private_key(ec.SECP256R1())
        begin = env.clock.wall() - timedelta(days=1)
        name = x509.Name([x509.NameAttribute(x509.NameOID.ORGANIZATION_NAME, 'kstore')])
        hosts = x509.SubjectAlternativeName([alternative_name(split_address(address_of(url))[0]) for url in urls])
        builder = x509.CertificateBuilder(
            name, name, key.public_key(), x509.random_serial_number(), begin, begin + timedelta(days=VALID_DAYS)
        )
        certificate = builder.add_extension(hosts, critical=False).sign(key, hashes.SHA256())
        pem = serialization.Encoding.PEM
        plain = serialization.NoEncryption()
        env.disk.mkdir(directory)
        env.disk.replace(key_file, key.private_bytes(pem, serialization.PrivateFormat.PKCS8, plain))
        env.disk.replace(cert_file, certificate.public_bytes(pem))
    return cert_file, key_file
