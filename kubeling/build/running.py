"""Describes the container of a RUN in the form that the node's runtime takes, and has a runner start it."""

import os
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from knode.images.door.layers import FILES, WORK, open_new
from knode.node.linux import host
from kubeling.build.actions import SCRIPTS
from kubeling.build.copying import set_owner
from kubeling.build.errors import BuildError
from kubeling.build.forks import forked
from kubeling.build.forms import LayerForm, Spec, mount_spec, owned_mount
from kubeling.build.layers import Stack
from kubeling.build.network import RESOLVER, resolver
from kubeling.build.sandbox import BuildSandbox
from kubeling.build.steps import Mount, Network, Run

HOSTNAME = 'kubeling-build'
CAPABILITIES = [0, 1, 3, 4, 5, 6, 7, 8, 10, 18, 27, 29, 31]
"""The capabilities of a RUN: Docker's default without NET_RAW, because the network may be the machine's."""


@dataclass(frozen=True, slots=True)
class Surroundings:
    """The secrets and the network settings that every RUN of a build gets."""

    secrets: Mapping[str, bytes] = field(default_factory=dict)
    proxies: Mapping[str, str] = field(default_factory=dict)
    hosts: Sequence[tuple[str, str]] = ()
    """More names for /etc/hosts, each with its address."""
    network: Network = 'default'

    @property
    def facts(self) -> object:
        """The settings that enter a step's cache key. As in BuildKit, secrets, proxies and addresses do not."""
        return [name for name, _ in self.hosts], self.network == 'none'


def network_of(step: Run, around: Surroundings) -> Network:
    """Raises BuildError if a Dockerfile asks for the machine's network, which only its user can give."""
    if step.network == 'host' and around.network != 'host':
        raise BuildError("RUN --network=host reaches the machine's localhost, so the build needs `--network host`")
    return around.network if step.network == 'default' else step.network


def run(
    sandbox: BuildSandbox, step: Run, stack: Stack, draft: Path, *, prepared: list[Spec], around: Surroundings
) -> None:
    """Run a step on the layers, with its changes going into the draft. Call it within `isolated`. Raises BuildError.

    prepared:  the step's bind and cache mounts.
    """
    empty = draft / 'empty'
    empty.mkdir()
    secrets = [mount for mount in step.mounts if mount.kind == 'secret' and mount.id in around.secrets]
    variables = {mount.variable: os.fsdecode(around.secrets[mount.id]) for mount in secrets if mount.variable}
    root = {
        'layers': stack.directories or [str(empty)],
        'upper': str(draft / FILES),
        'work': str(draft / WORK),
        'volumes': (),
        'user': step.user,
        'merge_groups': not step.user.partition(':')[2],
    }
    with ExitStack() as cleanup:
        spec = {
            'id': 'build',
            'hostname': HOSTNAME,
            'argv': step.argv,
            'env': {**around.proxies, **step.env, **variables},
            'cwd': step.cwd,
            'root': root,
            'mounts': [*_temporary_mounts(sandbox, step, draft, around, cleanup), *prepared],
            'groups': (),
            'capabilities': CAPABILITIES,
            'seccomp': True,
            'own_proc': True,
            'privileged': False,
            'read_only_root': False,
        }
        sandbox.runner.run(spec, draft, network=network_of(step, around))


def _temporary_mounts(
    sandbox: BuildSandbox, step: Run, draft: Path, around: Surroundings, cleanup: ExitStack
) -> list[Spec]:
    """Create the mounts that end with the step: secrets, tmpfs, and files such as /etc/hosts."""

    def scratch(name: str, size_bytes: int = 0) -> Path:
        return cleanup.enter_context(sandbox.runner.scratch(draft / name, size_bytes))

    def file(target: str, data: bytes, mode: int = 0o644) -> Spec:
        path = files / str(len(os.listdir(files)))
        host.replace_file(str(path), data, mode=mode, sync=False)
        return mount_spec(path, target)

    files = scratch('files')
    added = [f'{address}\t{name}' for name, address in around.hosts]
    hosts = (f'127.0.0.1\tlocalhost {HOSTNAME}', '::1\tlocalhost ip6-localhost ip6-loopback', *added, '')
    made = [file('/etc/hosts', os.fsencode('\n'.join(hosts))), file(RESOLVER, resolver(network_of(step, around)))]
    made.append(mount_spec(scratch('shm'), '/dev/shm'))  # noqa: S108 — the container's own
    if step.script:
        made.append(file(f'{SCRIPTS}/{step.script.name}', os.fsencode(step.script.text), mode=0o755))
    for number, mount in enumerate(step.mounts):
        if mount.kind == 'tmpfs':
            made.append(
                mount_spec(scratch(f'tmpfs-{number}', mount.size_bytes), mount.target, read_only=mount.read_only)
            )
        elif mount.kind == 'secret' and mount.target and mount.id in around.secrets:
            directory = cleanup.enter_context(sandbox.runner.in_memory(draft / f'secret-{number}'))
            forked(partial(_write_secret, sandbox.form, directory, mount, around.secrets[mount.id]))
            made.append(owned_mount(directory, mount.target, read_only=True))
    return made


def _write_secret(form: LayerForm, directory: Path, mount: Mount, data: bytes) -> None:
    root = form.open_mount(directory)
    path = f'/{FILES}'
    with os.fdopen(root.create(path, open_new), 'wb') as file:
        file.write(data)
    set_owner(root, path, (mount.uid, mount.gid), shown=mount.target)
    root.set_mode(path, mount.mode)
    root.finish()
