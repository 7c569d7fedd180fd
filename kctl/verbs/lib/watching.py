"""Follows the states of one object by list and watch, for commands that wait."""

from __future__ import annotations

import json
import threading
from collections.abc import Iterator
from typing import TYPE_CHECKING

from kclient.blocking.errors import Unreachable
from kclient.errors import ApiError
from kcore.env import Env
from kcore.meta.objects import Obj

if TYPE_CHECKING:
    from kctl.verbs.lib.session import Session
    from kctl.verbs.lib.targets import Target


RETRY_S = 0.5
"""Pause before an interrupted watch is taken up again."""
WATCH_S = 10
"""How long each watch lasts. HTTP/1.1 has no ping, so a server that hangs is known by a watch that does not end."""
GRACE_S = 5


def states(session: Session, target: Target, timeout_s: float | None) -> Iterator[Obj | None]:
    """Yield the object now and after every change, until `timeout_s` is over; None while it does not exist."""
    clock = Env.real().clock
    give_up = None if timeout_s is None else clock.monotonic() + timeout_s
    collection = target.known.resource.path(target.namespace)
    only = {'fieldSelector': f'metadata.name={target.name}'}
    while True:
        left = None if give_up is None else give_up - clock.monotonic()
        listed = session.http.get(collection, only)
        items = listed.get('items') or []
        r = target.known.resource
        yield {'apiVersion': r.api_version, 'kind': r.kind, **items[0]} if items else None
        if left is not None and left <= 0:
            return
        lasting_s = WATCH_S if left is None else min(WATCH_S, max(1, round(left)))
        params = {
            **only,
            'watch': 'true',
            'resourceVersion': (listed.get('metadata') or {}).get('resourceVersion'),
            'timeoutSeconds': str(lasting_s),
        }
        try:
            for line in session.http.lines(collection, params, silence_s=lasting_s + GRACE_S):
                event = json.loads(line)
                if event['type'] == 'ERROR':
                    break
                if event['type'] != 'BOOKMARK':
                    yield None if event['type'] == 'DELETED' else event['object']
        except ApiError, Unreachable:
            threading.Event().wait(RETRY_S)
