"""Parts of key files that `cryptography` does not write."""

import base64

_P256 = bytes.fromhex('06082a8648ce3d030107')
"""The name of the curve P-256 in DER."""


def _block(kind, der):
    return f'-----BEGIN {kind}-----\n{base64.encodebytes(der).decode()}-----END {kind}-----\n'.encode()


PARAMETERS = _block('EC PARAMETERS', _P256)


def on_unknown_curve(key_pem):
    """A private or public key of P-256, changed so that it names a curve that does not exist."""
    first, *body, _last = key_pem.decode().splitlines()
    der = base64.b64decode(''.join(body))
    return _block(first.strip('-').removeprefix('BEGIN '), der.replace(_P256, _P256[:-1] + b'\x63'))
