"""DefaultTolerationSeconds: a pod stays for five minutes on a node that is lost, unless it says otherwise."""

from __future__ import annotations

from kapi.admission.chain import Attributes, Operation, Plugin

SECONDS = 300
KEYS = ('node.kubernetes.io/not-ready', 'node.kubernetes.io/unreachable')


class DefaultTolerationSeconds(Plugin):
    name = 'DefaultTolerationSeconds'
    operations: frozenset[Operation] = frozenset({'CREATE'})
    about = frozenset({('', 'pods')})
    subresources = frozenset({''})
    keeps_defaults = True

    async def mutate(self, a: Attributes) -> None:
        if a.obj is None:
            return
        tolerations = a.obj.setdefault('spec', {}).setdefault('tolerations', [])
        covered = {t.get('key') or '' for t in tolerations if t.get('effect') in {None, '', 'NoExecute'}}
        for key in KEYS:
            if key not in covered and '' not in covered:
                tolerations.append(
                    {'key': key, 'operator': 'Exists', 'effect': 'NoExecute', 'tolerationSeconds': SECONDS}
                )
