"""The node agent: it runs pods as processes, from container images or from programs of the machine.

Each folder imports only folders on later lines.

- `agent` joins the parts into one process. `fleet` simulates many nodes that have no agent.
- `server` is the kubelet's HTTPS API.
- `pods` has a worker for each pod, with its volumes, probes, statistics and eviction.
- `logs` reads and stores container output. `localvolumes` keeps the directories behind PersistentVolumes.
- `images` pulls and stores images.
- `runtime` starts containers, under one shim for each pod.
- `network` connects pods with each other, with Services and with other machines.
- `node` has the settings, the errors, the machine and the Node object. `standins` replace well-known images.

docs/reference/divergences.md lists the deliberate differences from the kubelet.
"""

import sys

MOVED = {
    'knode.errors': 'knode.node.errors',
    'knode.images.hello': 'knode.standins.hello',
    'knode.volumes': '',
    'knode.volumes.payload': 'knode.pods.volumes.payload',
    'knode.volumes.types': '',
    'knode.volumes.types.volume': 'knode.pods.volumes.types.volume',
}
"""The paths that the manual of an earlier release names. See `kcore.released`."""


class _Finder:
    @staticmethod
    def find_spec(name: str, path: object = None, target: object = None) -> object:
        if name not in MOVED:
            return None
        from kcore.released import Finder  # noqa: PLC0415 — a stand-in may not see `kcore`

        return Finder(MOVED).find_spec(name)


sys.meta_path.append(_Finder)  # type: ignore[arg-type]
