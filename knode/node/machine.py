"""Facts about this machine, read once at the start."""

import hashlib
import os
import platform
import socket
from pathlib import Path

import psutil

from kcore.env import Env
from kcore.meta import quantity
from knode.node import allowance
from knode.node.config import NodeConfig
from knode.node.linux import userns
from knode.node.status import Machine

_ARCHITECTURES = {'x86_64': 'amd64', 'aarch64': 'arm64', 'armv7l': 'arm'}


def describe_machine(config: NodeConfig, env: Env) -> Machine:
    allowed = allowance.of_node(config.cgroup_root)
    return Machine(
        hostname=config.name,
        cpu=config.cpu or quantity.canonical(f'{allowed.cpu_milli}m'),
        memory=config.memory or f'{allowed.memory_bytes // 1024}Ki',
        storage=config.ephemeral_storage or f'{psutil.disk_usage(str(config.data_dir)).total // 1024}Ki',
        pods=config.pods,
        machine_id=_machine_id(config, env),
        boot_id=_line(env, '/proc/sys/kernel/random/boot_id'),
        kernel=platform.release(),
        os_image=_os_image(env),
        operating_system=platform.system().lower(),
        architecture=architecture(),
        in_user_namespace=not userns.has_all_ids()
        and (os.geteuid() == 0 or userns.in_use() not in {None, userns.UserIdMode.TRACED}),
    )


def architecture() -> str:
    """The processor architecture, as Go names it."""
    return _ARCHITECTURES.get(platform.machine(), platform.machine())


def _machine_id(config: NodeConfig, env: Env) -> str:
    """The machine's id. A node with a root directory of its own has an id of its own."""
    found = _line(env, '/etc/machine-id').replace('-', '')
    return (
        hashlib.sha256(f'{found} {config.name}'.encode()).hexdigest()[:32] if config.pod_network == 'private' else found
    )


def _line(env: Env, path: str) -> str:
    try:
        return env.disk.read(Path(path)).decode().strip()
    except OSError:
        return socket.gethostname()


def _os_image(env: Env) -> str:
    try:
        text = env.disk.read(Path('/etc/os-release')).decode()
    except OSError:
        return platform.platform()
    pairs = dict(line.partition('=')[::2] for line in text.splitlines() if '=' in line)
    return pairs.get('PRETTY_NAME', 'Linux').strip('"')
