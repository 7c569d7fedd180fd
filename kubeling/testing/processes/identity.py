"""The variables and files that a command gets from a container of a simulated pod."""

import os
import re
import shutil
import sys
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path

from kcore.meta.objects import Obj
from knode.pods.expand import expand_variables
from knode.runtime.driver import ContainerSpec
from kubeling.cluster.settings.layout import LOCALHOST
from kubeling.guard.discovery import API_NAMES
from kubeling.lockstep.contract import API_HOST, MonitorPlan

ACCOUNT = '/var/run/secrets/kubernetes.io/serviceaccount'
_TMP = '/tmp'  # noqa: S108 — the pod's
_OF_THE_MACHINE = ('PATH', 'HOME')
_PROXIES = ('http_proxy', 'https_proxy', 'all_proxy')
_IN_CLUSTER = ('KUBERNETES_SERVICE_HOST', 'KUBERNETES_SERVICE_PORT')
"""With these variables, clients expect the account's files."""


def arguments(container: Obj, spec: ContainerSpec) -> list[str]:
    """The arguments that a container gives to its program."""
    return [
        expand_variables(word, spec.env)
        for word in (*(container.get('command') or ())[1:], *(container.get('args') or ()))
    ]


def in_pod(
    plan: MonitorPlan, spec: ContainerSpec, folder: Path, account: Mapping[str, bytes], needed: Iterable[str]
) -> MonitorPlan:
    """Give a plan the name, variables and mounts of a container.

    folder:   a new directory in that of the cluster, for the files of this start.
    account:  the files of the pod's service account.
    needed:   further texts that may hold paths of the machine, which no mount must hide.
    """
    paths = {os.path.normpath(mount.target): str(Path(mount.source, mount.sub_path)) for mount in spec.mounts}
    for source in paths.values():
        if not os.path.lexists(source):  # a new subPath
            os.makedirs(source)
    if ACCOUNT in paths:  # the node would not renew its own token while the cluster is idle
        paths[ACCOUNT] = paths[ACCOUNT.removeprefix('/var')] = str(_write(folder / 'account', account))
    hosts = f'127.0.0.1 localhost {spec.hostname}\n::1 localhost\n{API_HOST} {" ".join(API_NAMES)}\n'
    for file in _write(folder / 'etc', {'hosts': hosts.encode(), 'resolv.conf': b'nameserver 127.0.0.1\n'}).iterdir():
        paths.setdefault(f'/etc/{file.name}', str(file))
    root = _linked_tree(folder / 'root', paths)
    paths.setdefault(_TMP, f'{root}{_TMP}')
    program = os.path.realpath(shutil.which(plan.argv[0]) or plan.argv[0])
    texts = (*plan.argv, *plan.env.values(), *needed, program, sys.prefix, sys.base_prefix, str(folder.resolve()))
    kept = {path: path for path in _hidden(texts, paths)}
    missing = {path: f'{root}{path}' for path in _missing_parents(paths)}

    own = {name: value for name, value in spec.env.items() if not name.startswith('KUBELING_')}
    for name in (*_OF_THE_MACHINE, *_IN_CLUSTER):
        own.pop(name, None)
    env = plan.env | {'TMPDIR': f'{root}{_TMP}'} | own
    env = {name: value for name, value in env.items() if name.lower() not in _PROXIES}
    in_cluster = dict(zip(_IN_CLUSTER, (LOCALHOST, str(plan.api_port)), strict=True))
    return plan._replace(env=env, traced_env=in_cluster, hostname=spec.hostname, paths=missing | kept | paths)


def _write(folder: Path, files: Mapping[str, bytes]) -> Path:
    folder.mkdir(parents=True, exist_ok=True)
    for name, content in files.items():
        (folder / name).write_bytes(content)
    return folder


def _linked_tree(root: Path, paths: Mapping[str, str]) -> Path:
    """Make a tree with a link at each mount point, and a directory for temporary files.

    Programs find the mounts below /tmp through TMPDIR there, even if they cannot be traced.
    """
    for target in sorted(paths):
        link = Path(f'{root}{target}')
        if link.parent.resolve().is_relative_to(root.parent.parent.resolve()):  # nothing is written into a hostPath
            link.parent.mkdir(parents=True, exist_ok=True)
            if link.is_symlink():  # of an earlier start
                link.unlink()
            if not link.exists():
                link.symlink_to(paths[target])
    Path(f'{root}{_TMP}').mkdir(exist_ok=True)
    return root


def _missing_parents(paths: Mapping[str, str]) -> Iterator[str]:
    """The directories above mount points that neither the machine nor another mount has."""
    for target in paths:
        for parent in Path(target).parents:
            if not os.path.exists(parent) and not any(map(parent.is_relative_to, paths)):
                yield str(parent)


def _hidden(texts: Iterable[str], paths: Mapping[str, str]) -> Iterator[str]:
    """The entries of the machine's directories at mount points that these texts name, and that the volume lacks."""
    text = '\n'.join(map(os.fspath, texts))
    for target, source in paths.items():
        for name in re.findall(rf'(?<![\w/]){re.escape(target)}/([^/:,\'"\n]+)', text):
            if os.path.exists(f'{target}/{name}') and not os.path.exists(f'{source}/{name}'):
                yield f'{target}/{name}'
