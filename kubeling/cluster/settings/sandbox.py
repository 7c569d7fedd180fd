"""Checks a cluster's sandbox against the machine, before any node starts."""

import functools
from typing import cast

from kcore.bad_setting import BadSetting
from knode.node.linux import userns
from knode.runtime.choice import SandboxKind, SandboxSetting, choose_sandbox
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.forks import in_a_fork
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.model import ClusterSettings, family_option


def has_sandbox(settings: ClusterSettings) -> bool:
    """Whether the nodes will have namespaces or tracing. Raises ClusterError if tracing is demanded and refused."""
    if settings.sandbox != SandboxKind.TRACING and userns.best_user_id_mode() is not None:
        return True
    try:
        return choose_sandbox(cast('SandboxSetting', settings.sandbox), None).kind is SandboxKind.TRACING
    except BadSetting as e:
        raise ClusterError(f'{e}.') from e


def is_traced(layout: Layout) -> bool:
    """Whether the nodes in this data directory trace their containers. Raises BadSetting."""
    return choose_sandbox(cast('SandboxSetting', layout.settings.sandbox), layout.data).kind is SandboxKind.TRACING


@functools.cache
def why_not_private(sandbox: str) -> str:
    """Why nodes with this sandbox cannot have private addresses on this machine; empty if they can. Blocks."""
    why = 'tracing is refused' if sandbox == SandboxKind.TRACING else in_a_fork(_try_namespaces)
    try:
        if why and choose_sandbox(cast('SandboxSetting', sandbox), None).kind is SandboxKind.TRACING:
            return ''
    except BadSetting as e:
        return str(e)
    return why


def _try_namespaces() -> str:
    from knode.network.netns.trial import private_network_refusal  # noqa: PLC0415 — each component would inherit it

    return private_network_refusal()


def require_ipv6(layout: Layout) -> None:
    """Raise ClusterError if pods cannot have IPv6 on this machine. The agents check the kernel's packet rules."""
    from knode.network.netns.router import why_no_ipv6  # noqa: PLC0415 — few clusters have IPv6

    if userns.best_user_id_mode() is None:
        why = 'this machine refuses the namespaces for it, and `kctl help containers` shows how to allow them'
    elif layout.settings.sandbox == SandboxKind.TRACING or is_traced(layout):
        why = 'traced pods have no network namespace, and --sandbox namespaces gives them one'
    else:
        why = why_no_ipv6()
    if why:
        option = f'--ip-family {family_option(layout.settings.families)}'
        raise ClusterError(f'{option}: pods cannot have IPv6: {why}. Simulated nodes have it on every machine.')
