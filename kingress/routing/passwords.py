"""Basic authentication against an htpasswd file."""

import asyncio
import base64
import hashlib
from collections.abc import Awaitable
from concurrent.futures import ThreadPoolExecutor
from weakref import WeakValueDictionary

import bcrypt
from passlib.context import CryptContext

from kcore.caches import FILE_BYTES_MAX, sized_cache
from kingress.routing.filters import header
from kingress.routing.messages import Filter, Request, Response, answer

REMEMBERED_MAX = 1024
CREDENTIALS_BYTES_MAX = 1024
BCRYPT_BYTES = 72
"""The longest password that bcrypt uses. htpasswd ignores the rest."""
ROUNDS_MAX = {'bcrypt': 14, 'sha256_crypt': 1_000_000, 'sha512_crypt': 1_000_000}
"""The highest hash cost, which takes about a second. A costlier hash would hold one of the two threads too long."""
_HASHES = CryptContext(['apr_md5_crypt', 'md5_crypt', 'ldap_sha1', 'ldap_salted_sha1', 'des_crypt', *ROUNDS_MAX])
_THREADS = ThreadPoolExecutor(2, 'passwords')
_turns: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
"""One lock per namespace. Each verifies one password at a time, so a flood of its log-ins delays no other."""


@sized_cache(1024, FILE_BYTES_MAX)
def basic_auth(htpasswd: bytes, realm: str, namespace: str) -> Filter:
    """A filter for basic authentication. Raises ValueError.

    Hashes are slow by design, so they run on a thread, and correct credentials are remembered.
    """
    users = _users(htpasswd)
    challenge = header('www-authenticate', 'Basic realm="{}"'.format(realm.replace('"', "'")))
    correct: set[bytes] = set()

    def refusal() -> Response:
        return answer(401, 'a valid user name and password are required', [challenge])

    async def verify(credentials: bytes, digest: bytes) -> Response | None:
        async with _turns.setdefault(namespace, asyncio.Lock()):
            if not await asyncio.get_running_loop().run_in_executor(_THREADS, _matches, users, credentials):
                return refusal()
        if len(correct) >= REMEMBERED_MAX:
            correct.clear()
        correct.add(digest)
        return None

    def check(request: Request) -> Response | Awaitable[Response | None] | None:
        scheme, _, credentials = (request.header(b'authorization') or b'').partition(b' ')
        if scheme.lower() != b'basic' or len(credentials) > CREDENTIALS_BYTES_MAX:
            return refusal()
        request.remove({b'authorization'})
        digest = hashlib.sha256(credentials).digest()
        return None if digest in correct else verify(credentials, digest)

    return check


def _users(htpasswd: bytes) -> dict[bytes, bytes]:
    users = {}
    for number, line in enumerate(map(bytes.strip, htpasswd.splitlines()), 1):
        if not line or line.startswith(b'#'):
            continue
        user, _, rest = line.partition(b':')
        hashed = rest.partition(b':')[0]
        scheme = _HASHES.identify(hashed)
        if scheme is None:
            raise ValueError(f'line {number} is not USER:HASH as htpasswd writes it')
        if scheme in ROUNDS_MAX and _HASHES.handler(scheme).from_string(hashed).rounds > ROUNDS_MAX[scheme]:
            raise ValueError(f'line {number}: the cost of {scheme} is above the limit of {ROUNDS_MAX[scheme]}')
        users[user] = hashed
    return users


def _matches(users: dict[bytes, bytes], credentials: bytes) -> bool:
    try:
        user, _, password = base64.b64decode(credentials).partition(b':')
        if user not in users:
            return False
        if users[user].startswith(b'$2'):
            return bcrypt.checkpw(password[:BCRYPT_BYTES], users[user])
        return bool(_HASHES.verify(password, users[user]))
    except ValueError:  # no base64, or a NUL in the password
        return False
