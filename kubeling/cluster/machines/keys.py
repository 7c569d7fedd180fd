"""The keys that all servers share. Each server issues its own certificates with them."""

import base64
import hashlib
from dataclasses import dataclass, field
from pathlib import Path

import orjson

from kcore.env import Env
from kcore.env.disk import read_text
from kcore.meta.objects import Obj
from kubeling.cluster.machines import sealing
from kubeling.cluster.plan import SECRET_KEYS, TOKEN_KEY

TRANSFER_KEY = 'transfer.key'
"""The file of the key that encrypts the next generation of shared keys.

It is installed last, so an interrupted installation is repeated.
"""
AUTHORITIES = ('ca', 'front-proxy-ca', 'store-ca')
FILES = (
    *(name + suffix for name in AUTHORITIES for suffix in ('-bridge.crt', '.crt', '.key')),
    f'{TOKEN_KEY}.key',
    SECRET_KEYS,
    TRANSFER_KEY,
)
NAMESPACE = 'kube-system'


def secret_name(purpose: str) -> str:
    """The name of the Secret that carries the keys for the id of a token, or for a generation."""
    return f'kubeling-keys-{purpose}'


@dataclass(frozen=True, slots=True)
class SharedKeys:
    files: dict[str, str] = field(repr=False)
    storage: str = field(default='', repr=False)
    """URL of an external store, which may hold a password."""

    @staticmethod
    def read(pki: Path, env: Env, storage: str = '') -> SharedKeys:
        return SharedKeys({n: read_text(env.disk, pki / n) for n in FILES if env.disk.exists(pki / n)}, storage)

    def install(self, pki: Path, env: Env) -> None:
        env.disk.mkdir(pki)
        for name in FILES:
            if name in self.files:
                env.disk.replace(pki / name, self.files[name].encode(), 0o644 if name.endswith('.crt') else 0o600)
            else:
                env.disk.remove(pki / name)

    @property
    def generation(self) -> str:
        """Identifies this set of keys in public."""
        return hashlib.sha256(self.files[TRANSFER_KEY].encode()).hexdigest()[:12]

    def as_new_generation(self) -> SharedKeys:
        return SharedKeys(self.files | {TRANSFER_KEY: sealing.new_key()}, self.storage)

    def to_secret(self, purpose: str, key: str) -> Obj:
        sealed = base64.b64encode(sealing.seal(orjson.dumps(self), key)).decode()
        return {
            'kind': 'Secret',
            'metadata': {'name': secret_name(purpose), 'namespace': NAMESPACE},
            'data': {'keys': sealed},
        }

    @staticmethod
    def from_secret(secret: Obj, key: str) -> SharedKeys:
        """Decrypt the keys in a Secret. Raises Unreadable."""
        content = orjson.loads(sealing.unseal(base64.b64decode(secret['data']['keys']), key))
        return SharedKeys(content['files'], content['storage'])
