"""Binds a volume whose store is lost to the store that its node has now, as after the replacement of a disk.

Irreversible: the user's command replaces the PersistentVolume by its uid, if no Node has its store and the data have
arrived.
"""

import copy

import orjson

from kclient.blocking.errors import Unreachable
from kclient.blocking.http import Http
from kclient.errors import ApiError
from kcore.contracts.localvolumes import LOCALVOLUMES, SIMULATED_STORE, STORE_KEY, store_of_node
from kcore.meta.gvk import NODES, PERSISTENTVOLUMES
from kcore.meta.objects import Obj, get_path, labels_of, name_of, uid_of
from kubeling.cluster.archives.backup.volumes import Volume
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.holdings import HOSTNAME

MERGE = {'Content-Type': 'application/merge-patch+json'}


def destination(http: Http, volume: Volume) -> Volume:
    """The volume as it will be in the store of the node that it names. Raises ClusterError."""
    pinned = [host for rule in _rules(_persistent(http, volume), HOSTNAME) for host in rule['values']]
    names = pinned or [http.get(LOCALVOLUMES.path(name=volume.name))['spec']['nodeName']]
    for node in http.get(NODES.path())['items']:
        name = labels_of(node).get(HOSTNAME) if pinned else name_of(node)
        if name in names and store_of_node(node) not in ('', SIMULATED_STORE):
            return volume.model_copy(update={'store': store_of_node(node), 'nodes': [name_of(node)]})
    raise ClusterError(
        f'{volume} belongs on {names[0]}, which is not in the cluster; join a machine with `--name {names[0]}` first. '
        'For another machine, delete the claim, let its workload create it again, and restore that.'
    )


def rebind(http: Http, volume: Volume) -> None:
    """Make a volume's objects name its new store. The LocalVolume is last, so that a restore can be repeated."""
    persistent = _persistent(http, volume)
    if any(rule['values'] != [volume.store] for rule in _rules(persistent, STORE_KEY)):
        _recreate(http, persistent, volume.store)
    elif persistent:
        patch = {'metadata': {'uid': uid_of(persistent), 'annotations': {STORE_KEY: volume.store}}}
        http.call('PATCH', PERSISTENTVOLUMES.path(name=volume.name), body=patch, headers=MERGE)
    spec = {'store': volume.store, 'nodeName': volume.nodes[0]}
    http.call('PATCH', LOCALVOLUMES.path(name=volume.name), body={'spec': spec}, headers=MERGE)


def _recreate(http: Http, old: Obj, store: str) -> None:
    """Replace the PersistentVolume of a shared claim, whose immutable affinity names the store. Raises ClusterError.

    The claim is Lost for a moment, and then binds again, because the new volume has its uid.
    """
    path = PERSISTENTVOLUMES.path(name=name_of(old))
    metadata = {key: value for key, value in old['metadata'].items() if key in ('name', 'labels', 'finalizers')}
    metadata['annotations'] = old['metadata']['annotations'] | {STORE_KEY: store}
    new = {'apiVersion': 'v1', 'kind': 'PersistentVolume', 'metadata': metadata, 'spec': copy.deepcopy(old['spec'])}
    for rule in _rules(new, STORE_KEY):
        rule['values'] = [store]
    http.call('DELETE', path, body={'preconditions': {'uid': uid_of(old)}})
    try:
        if _read(http, path):
            http.call('PATCH', path, body={'metadata': {'uid': uid_of(old), 'finalizers': None}}, headers=MERGE)
        http.call('POST', PERSISTENTVOLUMES.path(), body=new)
    except (ApiError, Unreachable) as e:
        raise ClusterError(
            f'the data are restored, but their PersistentVolume was not replaced: {e}\n'
            f'Repeat this command. If `kctl get pv {name_of(old)}` finds none, first create it from this line:\n'
            f'{orjson.dumps(new).decode()}'
        ) from e


def _persistent(http: Http, volume: Volume) -> Obj:
    """The volume's PersistentVolume; empty for a snapshot or for retained data."""
    return _read(http, PERSISTENTVOLUMES.path(name=volume.name))


def _read(http: Http, path: str) -> Obj:
    try:
        return http.get(path)
    except ApiError as e:
        if e.code != 404:
            raise
        return {}


def _rules(persistent: Obj, key: str) -> list[Obj]:
    terms = get_path(persistent, 'spec.nodeAffinity.required.nodeSelectorTerms') or ()
    rules = (rule for term in terms for rule in term.get('matchExpressions') or ())
    return [rule for rule in rules if (rule['key'], rule['operator']) == (key, 'In')]
