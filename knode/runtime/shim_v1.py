"""Requests for shims of protocol version 1, which agents up to commit 7cb9d41 started.

Such shims keep running when the agent is upgraded. They do not store a container's execution context, so an exec
request takes it from the container's facts. Each container has its own host name.
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from knode.node.errors import RunError
from knode.node.linux import host
from knode.runtime.driver import ContainerRecord, ContainerSpec
from knode.runtime.shim.contract import CONTAINER_VARIABLE


def start_spec(spec: ContainerSpec, cgroups: Sequence[str]) -> dict[str, Any]:
    """The start request for an old shim.

    Raises RunError for an image, since that shim would use the machine's files.
    """
    if spec.root is not None:
        raise RunError('this pod was started by release 0.1.0, which runs no images of registries: recreate the pod')
    facts = replace(
        spec.facts,
        cwd=spec.cwd,
        uid=spec.uid,
        gid=spec.gid,
        groups=spec.groups,
        no_new_privs=spec.no_new_privs,
        capabilities=spec.capabilities,
        cgroups=tuple(cgroups),
        mounts=len(spec.mounts),
    )
    return replace(spec, facts=facts).to_json() | {'cgroups': cgroups, 'hostname': spec.env.get('HOSTNAME', '')}


def exec_spec(record: ContainerRecord, argv: Sequence[str]) -> dict[str, Any]:
    """The exec request for an old shim, with the container's settings. Those outlive an agent in /proc."""
    pairs = (p.partition(b'=') for p in host.environ(record.pid).split(b'\0') if p)
    facts = record.facts
    return {
        'argv': list(argv),
        'env': {os.fsdecode(k): os.fsdecode(v) for k, _, v in pairs} | {CONTAINER_VARIABLE: record.id},
        'cwd': facts.cwd or '/',
        'uid': facts.uid,
        'gid': facts.gid,
        'groups': facts.groups,
        'no_new_privs': facts.no_new_privs,
        'capabilities': facts.capabilities,
        'cgroups': facts.cgroups,
        'mount_pid': record.pid if facts.mounts else 0,
    }
