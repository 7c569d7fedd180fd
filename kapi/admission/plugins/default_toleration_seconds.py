"""DefaultTolerationSeconds: a pod stays for five minutes on a node that is lost, unless it says otherwise."""

from kapi.admission.chain import Attributes, Operation, Plugin
from kcore.meta.objects import Obj, spec_of

SECONDS = 300
KEYS = ('node.kubernetes.io/not-ready', 'node.kubernetes.io/unreachable')


class DefaultTolerationSeconds(Plugin):
    name = 'DefaultTolerationSeconds'
    operations: frozenset[Operation] = frozenset({'CREATE', 'UPDATE'})
    resources = frozenset({('', 'pods')})
    subresources = frozenset({''})
    keeps_defaults = True

    def may_change(self, a: Attributes) -> bool:
        return bool(_missing(a.obj or {}))

    async def mutate(self, a: Attributes) -> None:
        if a.obj is not None:
            keys = _missing(a.obj)
            if keys:
                a.obj['spec'].setdefault('tolerations', []).extend(
                    {'key': key, 'operator': 'Exists', 'effect': 'NoExecute', 'tolerationSeconds': SECONDS}
                    for key in keys
                )


def _missing(pod: Obj) -> list[str]:
    tolerations = spec_of(pod).get('tolerations') or ()
    covered = [t.get('key') or '' for t in tolerations if t.get('effect') in {None, '', 'NoExecute'}]
    return [] if '' in covered else [key for key in KEYS if key not in covered]
