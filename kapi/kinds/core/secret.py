"""Secret: small sensitive data, base64 in JSON, with a type that says which keys it must have."""

import base64

import orjson
from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from kapi.kinds.core.configmap import MAX_BYTES, FreezableStrategy, check_data_keys, check_frozen, decoded_size
from kapi.kinds.field import Field
from kapi.kinds.printing import AGE, count_of, text
from kapi.registry.kind import Kind, PrinterColumn
from kcore.meta import gvk
from kcore.meta.objects import Obj

OPAQUE = 'Opaque'
SERVICE_ACCOUNT_TOKEN = 'kubernetes.io/service-account-token'  # noqa: S105 — a type, no secret
SERVICE_ACCOUNT_NAME = 'kubernetes.io/service-account.name'
_ONE_KEY = {'kubernetes.io/dockercfg': '.dockercfg', 'kubernetes.io/dockerconfigjson': '.dockerconfigjson'}
TLS = 'kubernetes.io/tls'


class SecretStrategy(FreezableStrategy):
    tells_empty = ('data',)

    def default(self, obj: Obj) -> None:
        """Fill in a Secret's defaults. `stringData` is write-only: it is folded into `data`, and wins."""
        if not obj.get('type'):
            obj['type'] = OPAQUE
        plain = obj.pop('stringData', None)
        if plain:
            data = obj.setdefault('data', {})
            for key, value in plain.items():
                data[key] = base64.b64encode(value.encode()).decode()

    def default_patched(self, obj: Obj) -> None:
        """Leave `stringData` as the patch has set it."""
        obj['type'] = obj.get('type') or OPAQUE

    def check(self, obj: Field) -> None:
        data = obj['data']
        kind = obj['type'].text
        check_data_keys(data)
        if decoded_size(data) > MAX_BYTES:
            data.too_long(MAX_BYTES)
        if kind == SERVICE_ACCOUNT_TOKEN:
            obj['metadata']['annotations'].entry(SERVICE_ACCOUNT_NAME).require()
        elif kind in _ONE_KEY:
            config = data.entry(_ONE_KEY[kind])
            if not config.given:
                config.required()
            elif not _is_json_object(config.text):
                config.holding('<secret contents redacted>').invalid('must be a JSON object')
        elif kind == 'kubernetes.io/ssh-auth':
            data.entry('ssh-privatekey').require()
        elif kind == TLS or (kind == 'kubernetes.io/basic-auth' and not data.present('username', 'password')):
            for key in ('tls.crt', 'tls.key') if kind == TLS else ('username', 'password'):
                if key not in data:
                    data.entry(key).required()

    def check_update(self, obj: Field) -> None:
        obj.immutable('type')
        check_frozen(obj)

    def warn(self, obj: Field) -> None:
        problem = _key_pair_problem(obj['data']) if obj.get('type') == TLS else None
        if problem:
            obj.warn(problem)


def _is_json_object(encoded: str) -> bool:
    try:
        return isinstance(orjson.loads(base64.b64decode(encoded)), dict | None)
    except ValueError:
        return False


def _key_pair_problem(data: Field) -> str:
    """Why a TLS Secret's certificate and key are unusable, in the words of Go's crypto/tls without parser details."""
    chain, secret = (base64.b64decode(data[key].text) for key in ('tls.crt', 'tls.key'))
    for part, pem in (('certificate', chain), ('key', secret)):
        if b'-----BEGIN ' not in pem:
            return f'tls: failed to find any PEM data in {part} input'
    if b'PRIVATE KEY-----' not in secret:
        return 'tls: found a certificate rather than a key in the PEM for the private key'
    problem = 'x509: malformed certificate'
    try:
        public = x509.load_pem_x509_certificate(chain).public_key()
        problem = 'tls: failed to parse private key'
        # The key is never used, and checking an RSA key's primes would hold up the server.
        key = load_pem_private_key(secret, None, unsafe_skip_rsa_key_validation=True)
    except ValueError, TypeError, UnsupportedAlgorithm, x509.InvalidVersion:
        return problem
    return '' if key.public_key() == public else 'tls: private key does not match public key'


KIND = Kind(
    resource=gvk.SECRETS,
    strategy=SecretStrategy(),
    columns=(
        PrinterColumn('Type', text('type'), description='What the secret is for.'),
        PrinterColumn('Data', count_of('data'), 'string', description='Number of entries.'),
        AGE,
    ),
    selectable={'type': 'type'},
)
