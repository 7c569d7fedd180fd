"""`kctl restore`: make a data directory the only server of the cluster in a backup, with its volumes.

The whole file is unpacked beside what exists. Only then is anything replaced, and the layout is saved last.

Irreversible: nothing is deleted. The old store, keys and volumes are kept.
"""

import contextlib
import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path

from kcore.env import Env
from kcore.meta.objects import Obj, key_of
from knode.images.door.directories import remove_tree
from knode.images.door.stored import Records
from knode.node.errors import ImageError
from kstore.ops import backup
from kubeling.cluster import release
from kubeling.cluster.archives.backup import guards
from kubeling.cluster.archives.backup.file import contents, reading
from kubeling.cluster.archives.backup.relocation import Relocation
from kubeling.cluster.archives.backup.unpacked import Restored, RestoreOptions, Unpacked
from kubeling.cluster.archives.backup.volumes import STORE_PATTERN, UNUSED, Roots, Volume
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.lifecycle.preparation import check_storage
from kubeling.cluster.machines import founding, holds, trust
from kubeling.cluster.machines.keys import SharedKeys
from kubeling.cluster.machines.members import new_id
from kubeling.cluster.machines.roster import FILE as ROSTER_FILE
from kubeling.cluster.machines.roster import Roster
from kubeling.cluster.machines.sealing import Unreadable
from kubeling.cluster.machines.settings import new_machine
from kubeling.cluster.settings import protection
from kubeling.cluster.settings.components import all_components
from kubeling.cluster.settings.layout import CONFIG_FILE, Layout, MachineLayout
from kubeling.cluster.settings.model import NODES_MAX, STORES_MAX, ClusterSettings
from kubeling.cluster.settings.overrides import Overrides, override
from kubeling.cluster.settings.systems import require_linux
from kubeling.cluster.supervisor.pod_ends import stop_pods


async def restore(file: Path, passphrase: str, data: Path, options: RestoreOptions, env: Env) -> Restored:
    """Restore a backup. Nothing changes unless the whole file can be read, and all that is replaced is kept.

    Raises ClusterError, StoreError, OSError.
    """
    here = None
    with contextlib.suppress(ClusterError):  # it is damaged, which is one reason for a restore
        here = Layout.load(data, env)
    if here is not None:
        here.settings.require_own_control_plane('a restore')
    with contextlib.closing(Unpacked(data, options, env)) as unpacked:
        with reading(file, passphrase) as (head, parts):
            saved, keys, roster, guarding = _parse(head, data)
            if saved.has_peers:
                require_linux('the backup of a `kctl server`')
            layout = _layout(saved, here, options, env)
            config = guards.to_write(guarding, layout, env)
            if roster is not None:
                unpacked.notes += await _check_namesake(layout, roster, env)
            await unpacked.take(parts, layout, _store_of(head))
        if here is not None:  # a new directory can get another --storage at its first start
            check_storage(layout, env, new=False)
        done = Restored(layout, notes=unpacked.notes)
        waiting = _HeldPods(layout, env)
        relocation = replace(unpacked.destination(saved, done), hold=waiting.hold)
        await _make_members(layout, unpacked.snapshot, relocation, env)
        agents = [c.name for c in all_components(here or layout) if c.role == 'node']
        await env.disk.offload(stop_pods, data, agents, env)  # they outlive a killed supervisor, and would write on
        await unpacked.put_in_place(done, relocation)
    done.notes += _set_aside(layout, here, env)
    release.forget(layout, env)
    keys.install(layout.pki, env)
    if isinstance(layout, MachineLayout):
        founding.begin_epoch(layout, env, roster)
    if config:
        env.disk.replace(data / CONFIG_FILE, config.encode())
        done.notes.append(f"{data / CONFIG_FILE} has the protecting settings of the original's components.")
    layout.save(env)
    done.notes += _notes_on_settings(saved, layout, env)
    if lacking := _lacking(unpacked.images, layout, env):
        how = 'Once the cluster runs, give `kctl image load` their names or archives, or build them again.'
        done.notes += [f'The nodes lack these images: {", ".join(lacking)}.', how]
    done.notes += waiting.notes()
    if roster is not None and (others := sorted(roster.servers.keys() - {*relocation.nodes, *waiting.by_node})):
        done.notes.append(f'Once it runs, `kctl machines remove NAME --force` frees the pods of {", ".join(others)}.')
    return done


async def _check_namesake(layout: Layout, roster: Roster, env: Env) -> list[str]:
    """Refuse the name of a server that runs elsewhere, whose pods would start here at once. Warn of a silent one."""
    name = layout.node_name(1)
    address, port = layout.address('node', 1)
    server = roster.servers.get(name)
    if server is None or server.ip == address:
        return []
    if await trust.runs_node((server.ip, port), name, roster.authority, env):
        raise ClusterError(f'{name} still runs at {server.ip}; stop it, or give this machine another --name.')
    return [f'This machine takes the place of {name} at {server.ip}, and starts its pods. Make sure that one is off.']


def _lacking(images: Sequence[str], layout: Layout, env: Env) -> list[str]:
    """Those of the images that one of this directory's nodes does not have."""
    everywhere = set(images)
    for n in range(1, layout.settings.nodes + 1):
        try:
            stored = Records(env, layout.data / 'images', layout.node_name(n)).stored()
        except ImageError:  # the node will set the damaged record aside, and its image is unknown
            stored = []
        everywhere &= {tag for image in stored for tag in image.tags}
    return [image for image in images if image not in everywhere]


def _notes_on_settings(saved: Layout, layout: Layout, env: Env) -> Iterator[str]:
    """Say how the restored settings differ from the original's, and what they need."""
    settings = layout.settings
    if saved.settings.backup_schedule and not settings.backup_schedule:
        yield 'The original made scheduled backups. Give this cluster its own --backup-schedule.'
    lost = _shared_with_machine(saved)
    if lost and not _shared_with_machine(layout):
        yield f'The original had {" ".join(lost)}. Give these options again if you need them.'
    if stricter := protection.as_options(protection.tightening(saved.settings, settings)):
        yield f'These settings of the replaced cluster stay, since they protect more: {" ".join(stricter)}.'
    if settings.disable_agent and layout.has_peers:
        yield 'This server runs no pods, not even those of its volumes. `kctl server --enable-agent` changes that.'
    for path in filter(None, (getattr(settings, name) for name in protection.FILES)):
        if not env.disk.exists(Path(path)):
            yield f'The API server does not start without {path}, which no backup holds.'


def _shared_with_machine(layout: Layout) -> list[str]:
    """The options for the machine's ports, paths and devices. The original of a backup may still use those."""
    return Overrides.of(layout.settings).only('published', 'mounts', 'devices').list_options()


def describe(file: Path, passphrase: str) -> list[str]:
    """Verify a file, and say what it holds. Raises ClusterError, OSError."""
    head, parts = contents(file, passphrase)
    lines = [f'{file} is intact. Release {head.get("version")} wrote it.']
    for part in parts.values():
        kind = part.about.get('kind')
        if kind == Volume.kind:
            volume = Volume.of(part)
            lines.append(f'It holds the volume {volume} of {", ".join(volume.nodes)}.')
        elif kind == Roots.kind:
            roots = Roots.of(part)
            lines += [f'It holds the volume {one} of {", ".join(roots.nodes)}.' for one in roots.sent(part.outcome)]
        elif kind != UNUSED:
            lines.append(str(part.about.get('text', 'It holds the API objects.')))
    return lines


class _HeldPods:
    """The pods that wait for the nodes from which the restore takes their volumes."""

    def __init__(self, layout: Layout, env: Env) -> None:
        self._layout = layout
        self._now = env.clock.wall()  # one time for all store members, which must stay equal
        self.by_node: dict[str, set[str]] = {}

    def hold(self, pod: Obj, nodes: set[str]) -> bool:
        if self._layout.has_peers:
            holds.hold(pod, nodes, self._now)
        elif holds.can_terminate(pod):  # a local cluster has no coordinator to release a pod
            holds.mark_terminating(pod, self._now)
        else:
            return False
        for node in nodes:
            self.by_node.setdefault(node, set()).add(key_of(pod))
        return True

    def notes(self) -> list[str]:
        if not self.by_node:
            return []
        lines = ['These pods start only after their former machine has stopped them, since it may still run them:']
        lines += [f'  {node}: {", ".join(sorted(pods))}' for node, pods in sorted(self.by_node.items())]
        if not self._layout.has_peers:
            return [*lines, 'For a node that no longer runs, start the cluster and run `kubectl delete node NAME`.']
        return [
            *lines,
            'If such a machine is lost or switched off, start the cluster and run `kctl machines remove NAME --force`.',
            f'An agent that runs stops them when it connects: restart it with `--server {self._layout.api_urls()[0]}`.',
        ]


def _store_of(head: Obj) -> str:
    """The id of the volume store of the machine that has made a backup; empty if it is unknown."""
    store = head.get('store')
    return store if isinstance(store, str) and re.fullmatch(STORE_PATTERN, store) else ''


def _parse(head: Obj, data: Path) -> tuple[Layout, SharedKeys, Roster | None, guards.Guards]:
    try:
        layout = Layout.parse(data, head['layout'].encode())
        keys = SharedKeys({name: text.encode().decode() for name, text in head['keys'].items()})
        roster = Roster.model_validate_json(head['roster']) if layout.has_peers else None
        guarding = guards.parse(head.get('guards', {}))
    except (ValueError, TypeError, LookupError, AttributeError) as e:
        if head.get('kind') == 'volume':
            raise Unreadable('holds one volume and no cluster; `kctl volume restore` reads it') from e
        raise Unreadable('does not describe a cluster') from e
    if 'ca.crt' not in keys.files or not (
        0 <= layout.settings.stores <= STORES_MAX and 0 <= layout.settings.nodes <= NODES_MAX
    ):
        raise Unreadable('does not describe a cluster')
    if guards.refuse_programs(guarding) or (roster and roster.machine_programs == 'refuse'):
        layout = layout.changed(override(machine_programs='refuse'))
    return layout, keys, roster, guarding


def _layout(saved: Layout, here: Layout | None, options: RestoreOptions, env: Env) -> Layout:
    """Build the restored layout: the cluster's settings from the backup, and the name and address from this machine.

    Each protecting setting is as strict as in the backup, and as in the cluster that is replaced.
    """
    own = Overrides.of(here.settings if here else ClusterSettings())
    saved = saved.changed(own.where(lambda setting: not setting.restored).without(*protection.STRICTER))
    if here is not None:
        saved = saved.changed(protection.tightening(saved.settings, here.settings))
    if options.nodes and (saved.has_peers or not saved.settings.stores):
        raise ClusterError('--nodes is for a cluster of `kctl cluster up` with the built-in store.')
    if not isinstance(saved, MachineLayout):
        return replace(saved, members=tuple(new_id(env) for _ in range(saved.settings.stores))).changed(
            override(nodes=options.nodes or saved.settings.nodes)
        )
    given = override(machine=options.name or '', address=options.address or '')
    if isinstance(here, MachineLayout):
        given = override(machine=options.name or here.machine, address=options.address or here.ip)
    return new_machine(replace(saved, machine=''), given, env, server=True)


async def _make_members(layout: Layout, snapshot: Path, relocation: Relocation, env: Env) -> None:
    """Create the store members from the snapshot. Each gets a new directory, because its id is new."""
    with contextlib.ExitStack() as undo:
        for member in map(layout.store_data, range(1, layout.settings.stores + 1)):
            if not env.disk.exists(member):
                undo.callback(remove_tree, member)
            await backup.restore(snapshot, member, layout.members, env, bump=founding.REVISION_BUMP)
            await relocation.apply(member)
        undo.pop_all()


def _set_aside(layout: Layout, here: Layout | None, env: Env) -> list[str]:
    """Set the existing keys and layout aside, and return a note that says where they are kept."""
    kept = layout.pki.with_suffix(f'.{env.clock.wall():%Y%m%d%H%M%S%f}')
    if env.disk.exists(layout.pki):
        env.disk.rename(layout.pki, kept)
    for name in ('cluster.json', ROSTER_FILE):
        if env.disk.exists(layout.data / name):
            env.disk.mkdir(kept)
            env.disk.replace(kept / name, env.disk.read(layout.data / name))
    stores = [here.store_data(n).name for n in range(1, here.settings.stores + 1)] if here else []
    if not env.disk.exists(kept):
        return []
    folders = ', '.join([kept.name, *stores])
    return [f'The earlier keys and objects stay in these folders of {layout.data}, until you delete them: {folders}.']
