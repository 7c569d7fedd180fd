"""`kctl volume save` and `kctl volume restore`: one volume of a running cluster.

Irreversible: a volume's data are replaced once the whole archive has arrived, and a fresh list has no pod of the claim.
The old data are kept.
"""

from collections.abc import Iterator
from pathlib import Path

from kclient.blocking.http import Http
from kcore.env import Env
from kcore.meta.gvk import PODS
from kcore.meta.objects import is_pod_finished, name_of
from kubeling.cluster.archives.backup import new_disk
from kubeling.cluster.archives.backup.file import VOLUME_FORMAT, contents, reading, writing
from kubeling.cluster.archives.backup.volumes import Fleet, Volume, disowned, torn
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.holdings import claims_of


def find(fleet: Fleet, name: str, namespace: str) -> Volume:
    """Find a volume by its own name, or by that of its claim or VolumeSnapshot. Raises ClusterError."""
    if name in fleet.volumes:
        return fleet.volumes[name]
    owner = name if '/' in name else f'{namespace}/{name}'
    return _only([volume for volume in fleet.volumes.values() if volume.owner == owner], f'{owner!r}', 'the cluster')


def _only(volumes: list[Volume], what: str, where: str) -> Volume:
    if not volumes:
        raise ClusterError(f'{where} has no volume of the built-in provisioner for {what}.')
    if volumes[1:]:
        raise ClusterError(f'{where} has several volumes for {what}; name one of {", ".join(map(str, volumes))}.')
    return volumes[0]


def save(fleet: Fleet, volume: Volume, file: Path, passphrase: str, env: Env) -> None:
    """Write one volume to an encrypted file. Raises OSError; ClusterError, also after it has written a torn copy."""
    with writing(file, {'format': VOLUME_FORMAT, 'kind': 'volume'}, passphrase, env) as writer:
        outcome = fleet.save([volume], writer)[volume.name]
        if 'error' in outcome:
            raise ClusterError(f'{volume} was not saved: {outcome["error"]}.')
    if outcome.get('torn'):
        raise ClusterError('\n'.join([f'{file} was written, but is not from one moment.', *torn(volume, outcome)]))


def restore(http: Http, fleet: Fleet, volume: Volume, file: Path, passphrase: str, *, source: str) -> list[str]:
    """Replace a volume's data from a file, and return notes for the user. Raises ClusterError, OSError.

    source: the volume or claim in the file; empty for the one of the same name.
    """
    is_lost = not volume.nodes
    if volume.snapshot and not is_lost:
        raise ClusterError(f'{volume} is a snapshot, which never changes; restore into a claim.')
    if is_lost:
        volume = new_disk.destination(http, volume)
    _require_unused(http, volume)
    head, parts = contents(file, passphrase)
    saved = {n: Volume.of(part) for n, part in parts.items() if part.about.get('kind') == 'volume'}
    found = [one for one in saved.values() if one.name == (source or volume.name)]
    found = found or [one for one in saved.values() if one.owner == (source or volume.owner) != '']
    if head.get('kind') == 'volume' and not source:
        found = list(saved.values())
    wanted = _only(found, repr(source or volume.owner or volume.name), str(file))

    def archive() -> Iterator[bytes]:
        with reading(file, passphrase) as (_, again):
            yield from next(part for n, part in enumerate(again) if saved.get(n) is wanted).data
        _require_unused(http, volume)  # the node replaces nothing before the request ends

    outcome = fleet.replace(volume, archive())
    kept = [f'Its earlier data are kept on {volume.nodes[0]} in {outcome["kept"]}.'] if outcome['kept'] else []
    if is_lost:
        new_disk.rebind(http, volume)
        kept.append(f'It is in the new volume store of {volume.nodes[0]}. Newer data on the old disk are not used.')
    position = next(n for n, one in saved.items() if one is wanted)
    return kept + disowned(volume, outcome) + torn(wanted, parts[position].outcome)


def _require_unused(http: Http, volume: Volume) -> None:
    pods = http.get(PODS.path(volume.owner.partition('/')[0]))['items'] if volume.owner else []
    users = [name_of(pod) for pod in pods if not is_pod_finished(pod) and volume.owner in claims_of(pod)]
    if users:
        raise ClusterError(f'{volume} is in use by {", ".join(users)}; scale that workload to 0 first.')
