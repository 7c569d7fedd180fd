"""Real etcd members on loopback. Their tests are marked `needs('etcd')`."""

import contextlib
import itertools
import json
import subprocess
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import urlencode

from kcore.env import Env
from kubeling.cluster.pki.certificates import Authority
from kubeling.cluster.pki.credentials import Leaf
from tests.lab.etcd import EtcdMembers
from tests.lab.waiting import until_sync

PASSWORD = 'correct horse'


class Etcd(EtcdMembers):
    """A cluster of etcd members. secure: require TLS, a client certificate, and the user `app`, limited to /app."""

    def __init__(self, folder: Path, members: int, *flags: str, secure: bool) -> None:
        self._prefixes = itertools.count()
        self._query: dict[str, object] = {'deadline_s': 30}
        command = ['etcd', '--bcrypt-cost=4', *flags, '--heartbeat-interval=50', '--election-timeout=500']
        self._ctl = ['etcdctl', '--dial-timeout=30s', '--command-timeout=30s']
        if secure:
            authority = Authority(folder / 'pki', Env.real())
            ca = authority.file
            cert, key = authority.ensure(Leaf('root', 'root', serves=('127.0.0.1',)))
            command += [f'--cert-file={cert}', f'--key-file={key}', f'--trusted-ca-file={ca}', '--client-cert-auth']
            self._ctl += [f'--cacert={ca}', f'--cert={cert}', f'--key={key}']
            cert, key = authority.ensure(Leaf('client', 'client'))
            (folder / 'password').write_text(PASSWORD + '\n')
            self._query |= {'ca': ca, 'cert': cert, 'key': key, 'user': 'app', 'password_file': folder / 'password'}
        super().__init__(command, folder, members, scheme='https' if secure else 'http')
        self.addresses = [f'127.0.0.1:{port}' for port in self.ports]
        self._ctl.append(f'--endpoints={",".join(self.urls)}')

    def ctl(self, *args: str) -> str:
        done = subprocess.run([*self._ctl, *args], capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def leader(self) -> int:
        def leading() -> list[str]:
            members = json.loads(self.ctl('endpoint', 'status', '-w', 'json'))
            return [m['Endpoint'] for m in members if m['Status'].get('leader') == m['Status']['header']['member_id']]

        return self.urls.index(until_sync(leading, every_s=0.05)[0])

    def url(self, prefix: str = '', *, first: int = 0, **changes: object) -> str:
        """The storage URL, by default with an unused prefix. A parameter that is None is left out."""
        query = urlencode({k: v for k, v in (self._query | changes).items() if v is not None}, safe='/')
        members = ','.join(self.addresses[first:] + self.addresses[:first])
        return f'etcd://{members}{prefix or f"/app/{next(self._prefixes)}"}?{query}'


@contextlib.contextmanager
def running(folder: Path, members: int = 1, *flags: str, secure: bool = False) -> Iterator[Etcd]:
    with Etcd(folder, members, *flags, secure=secure) as etcd:
        etcd.leader()
        if secure:
            for user in ('root', 'app'):
                etcd.ctl('user', 'add', f'{user}:{PASSWORD}')
                etcd.ctl('role', 'add', user)
                etcd.ctl('user', 'grant-role', user, user)
            etcd.ctl('role', 'grant-permission', 'app', '--prefix', 'readwrite', '/app/')
            etcd.ctl('auth', 'enable')
        yield etcd
