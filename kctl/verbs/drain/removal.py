"""Evicts or deletes the pods of a drain, and waits until they are gone.

Each request names the pod's uid, so a successor of the same name, as a StatefulSet makes it, is never removed.
"""

from __future__ import annotations

import math
import threading
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from kclient.blocking.errors import CommandError
from kclient.errors import ApiError
from kcore.env import Clock
from kcore.meta.gvk import PODS
from kcore.meta.objects import Obj
from kcore.meta.times import format_duration
from kctl.verbs.drain.filters import full_name, is_overdue
from kctl.verbs.lib.session import say, warn
from kctl.verbs.lib.targets import Options
from kctl.verbs.lib.writing import SUFFIXES

if TYPE_CHECKING:
    from kclient.blocking.http import Http

RETRY_S = 5
"""The pause after an eviction that a PodDisruptionBudget has refused."""
POLL_S = 1
"""The pause between two looks at a pod that is ending."""


@dataclass(slots=True)
class _Departure:
    """One pod on its way out."""

    namespace: str
    name: str
    pod: Obj
    due: float = -math.inf
    """When its next step is taken."""
    is_ending: bool = False
    """Whether the server has accepted its removal."""
    is_over: bool = False

    @property
    def path(self) -> str:
        return PODS.object_path(self.namespace, self.name)

    def failure(self, why: object) -> CommandError:
        if self.is_ending:
            doing = f'waiting for pod "{self.name}" in namespace "{self.namespace}" to terminate'
        else:
            doing = f'evicting pods/"{self.name}" -n "{self.namespace}"'
        return CommandError(f'error when {doing}: {why}')


class Removal:
    """Removes pods side by side: one that its budget holds back does not delay the others."""

    def __init__(
        self, http: Http, options: Options, clock: Clock, pause: Callable[[float], object] | None = None
    ) -> None:
        """pause: waits for so many seconds of the clock."""
        self._http = http
        self._options = options
        self._clock = clock
        self._pause = pause or threading.Event().wait

    def remove(self, pods: Sequence[Obj], timeout_s: float) -> dict[tuple[str, str], Exception]:
        """Return the error of each pod that is not gone, by namespace and name. A timeout of 0 is none."""
        give_up = self._clock.monotonic() + timeout_s if timeout_s else math.inf
        pending = [_Departure(pod['metadata']['namespace'], pod['metadata']['name'], pod) for pod in pods]
        failures: dict[tuple[str, str], Exception] = {}
        while pending and self._clock.monotonic() < give_up:
            for one in pending:
                try:
                    if one.due <= self._clock.monotonic():
                        self._step(one)
                except ApiError as e:
                    failures[one.namespace, one.name] = one.failure(e)
                    one.is_over = True
            if pending := [one for one in pending if not one.is_over]:
                self._pause(max(0.0, min(give_up, *(one.due for one in pending)) - self._clock.monotonic()))
        late = f'global timeout reached: {format_duration(timeout_s)}'
        return failures | {(one.namespace, one.name): one.failure(late) for one in pending}

    def _step(self, one: _Departure) -> None:
        """Ask for a pod's removal, or look whether it is gone. Raises ApiError."""
        is_first = one.due == -math.inf
        # Before a repeated eviction too: one of a successor would fail, but only after it has used up the budget.
        if not is_first and self._is_over(one):
            one.is_over = True
        elif one.is_ending:
            one.due = self._clock.monotonic() + POLL_S
        else:
            one.is_ending = self._ask(one)
            one.is_over = one.is_ending and self._options['dry_run'] == 'server'
            one.due = self._clock.monotonic() + (0 if one.is_ending else RETRY_S)

    def _is_over(self, one: _Departure) -> bool:
        """Whether a pod is gone or overdue, which is then reported. Raises ApiError."""
        live = self._live(one)
        if live is None:
            done = 'deleted' if self._options['disable_eviction'] else 'evicted'
            say(f'pod/{one.name} {done}{SUFFIXES[self._options["dry_run"]]}')
            return True
        one.pod = live
        limit_s = self._options['overdue_s']
        if is_overdue(live, limit_s, self._clock.wall()):
            say(f'pod "{one.name}" has DeletionTimestamp older than {limit_s} seconds, skipping')
            return True
        return False

    def _live(self, one: _Departure) -> Obj | None:
        """The pod as it is now; None if it is gone, also if another has its name. Raises ApiError."""
        try:
            live = self._http.get(one.path)
        except ApiError as e:
            if e.code == 404:
                return None
            raise
        return live if live['metadata']['uid'] == one.pod['metadata']['uid'] else None

    def _ask(self, one: _Departure) -> bool:
        """Ask for a pod's removal. Returns False if that must be repeated later. Raises ApiError."""
        try:
            self._send(one)
        except ApiError as e:
            if e.code == 404 or (e.code == 409 and self._live(one) is None):
                return True
            causes = (e.status.get('details') or {}).get('causes') or ()
            is_namespace_ending = any(cause.get('reason') == 'NamespaceTerminating' for cause in causes)
            if is_namespace_ending and one.pod['metadata'].get('deletionTimestamp'):
                return True
            if e.code != 429 and not is_namespace_ending:
                raise
            warn(f'error when evicting pods/"{one.name}" -n "{one.namespace}" (will retry after {RETRY_S}s): {e}')
            return False
        return True

    def _send(self, one: _Departure) -> None:
        options = self._options
        deletion: Obj = {'preconditions': {'uid': one.pod['metadata']['uid']}}
        if options['grace_period'] >= 0:
            deletion['gracePeriodSeconds'] = options['grace_period']
        if options['dry_run'] == 'server':
            deletion['dryRun'] = ['All']
        if options['disable_eviction']:
            self._http.call('DELETE', one.path, None, {'apiVersion': 'v1', 'kind': 'DeleteOptions', **deletion})
            return
        say(f'evicting pod {full_name(one.pod)}{SUFFIXES[options["dry_run"]]}')
        meta = {'name': one.name, 'namespace': one.namespace}
        eviction = {'apiVersion': 'policy/v1', 'kind': 'Eviction', 'metadata': meta, 'deleteOptions': deletion}
        # `call` would itself wait after a 429, while the other pods and the timeout are forgotten.
        b''.join(self._http.stream(f'{one.path}/eviction', body=eviction))
