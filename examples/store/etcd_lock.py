"""A lock for etcd, over its JSON gateway. It knows nothing of Kubeling; `test_etcd_lock.py` tests it under faults."""

import base64
import http.client
import json
import time
from collections.abc import Sequence
from contextlib import closing
from typing import Any
from urllib.parse import urlsplit

PATIENCE_S = 30.0
ATTEMPT_S = 1.0


def encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


class EtcdLock:
    """A key that belongs to its holder's lease."""

    def __init__(self, urls: Sequence[str], name: str, ttl_s: int) -> None:
        self._urls = list(urls)
        self._url = urls[0]
        self._key = encoded(name)
        self.valid_until = time.monotonic() + ttl_s
        """The lease lives at least until then: one TTL after its last acknowledged renewal was sent."""
        self._is_given_up = False
        self._lease = self._call('lease/grant', TTL=ttl_s)['ID']
        self._is_ours = {'key': self._key, 'target': 'LEASE', 'lease': self._lease}

    def try_acquire(self) -> bool:
        is_free = {'key': self._key, 'target': 'CREATE', 'create_revision': 0}
        take = {'request_put': {'key': self._key, 'lease': self._lease}}
        self._call('kv/txn', compare=[is_free], success=[take])
        return self.is_held()  # a first attempt may have taken it, and lost its response

    def is_held(self) -> bool:
        return any(kv.get('lease') == self._lease for kv in self._call('kv/range', key=self._key).get('kvs', ()))

    def renew(self) -> bool:
        """Start the lease's time again. Returns whether the lease still lives, and is still wanted."""
        sent = time.monotonic()
        ttl_s = 0 if self._is_given_up else int(self._call('lease/keepalive', ID=self._lease)['result'].get('TTL', 0))
        self.valid_until = sent + ttl_s
        return ttl_s > 0

    def give_up(self) -> None:
        """Let the lease end, which frees the lock."""
        self._is_given_up = True

    def write(self, key: str, value: str) -> bool:
        """Write a key only if the lock is still ours. The holder itself may not know that it has lost it."""
        put = {'request_put': {'key': encoded(key), 'value': encoded(value)}}
        return bool(self._call('kv/txn', compare=[self._is_ours], success=[put]).get('succeeded'))

    def _call(self, path: str, **request: Any) -> Any:
        """Send a request, which must be safe to repeat, to one member after the other."""
        deadline = time.monotonic() + PATIENCE_S
        while time.monotonic() < deadline:
            url = self._url
            try:
                with closing(http.client.HTTPConnection(urlsplit(url).netloc, timeout=ATTEMPT_S)) as member:
                    member.request('POST', f'/v3/{path}', json.dumps(request))
                    response = member.getresponse()
                    if response.status in (http.HTTPStatus.OK, http.HTTPStatus.NOT_FOUND):  # the latter: no such lease
                        return json.load(response)
                    failure = response.read().decode()
            except (OSError, http.client.HTTPException) as error:
                failure = str(error)
            self._url = self._urls[self._urls.index(url) - 1]
            time.sleep(0.05)
        raise TimeoutError(f'no member has served {path}: {failure}')
