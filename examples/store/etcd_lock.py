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
        self._key = encoded(name)
        self._lease = self._call('lease/grant', TTL=ttl_s)['ID']
        self._is_ours = {'key': self._key, 'target': 'LEASE', 'lease': self._lease}

    def try_acquire(self) -> bool:
        is_free = {'key': self._key, 'target': 'CREATE', 'create_revision': 0}
        take = {'request_put': {'key': self._key, 'lease': self._lease}}
        self._call('kv/txn', compare=[is_free], success=[take])
        return self.is_held()  # a first attempt may have taken it, and lost its response

    def is_held(self) -> bool:
        return bool(self._call('kv/txn', compare=[self._is_ours]).get('succeeded'))

    def write(self, key: str, value: str) -> bool:
        """Write a key only if the lock is still ours. The holder itself may not know that it has lost it."""
        put = {'request_put': {'key': encoded(key), 'value': encoded(value)}}
        return bool(self._call('kv/txn', compare=[self._is_ours], success=[put]).get('succeeded'))

    def _call(self, path: str, **request: Any) -> Any:
        """Send a request, which must be safe to repeat, to one member after the other."""
        deadline = time.monotonic() + PATIENCE_S
        while time.monotonic() < deadline:
            try:
                with closing(http.client.HTTPConnection(urlsplit(self._urls[0]).netloc, timeout=ATTEMPT_S)) as member:
                    member.request('POST', f'/v3/{path}', json.dumps(request))
                    response = member.getresponse()
                    if response.status == http.HTTPStatus.OK:
                        return json.load(response)
                    failure = response.read().decode()
            except OSError as error:
                failure = str(error)
            self._urls.append(self._urls.pop(0))
            time.sleep(0.05)
        raise TimeoutError(f'no member has served {path}: {failure}')
