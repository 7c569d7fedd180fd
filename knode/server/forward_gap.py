"""Notices a port-forward to a server that containerd would not find, because it dials the pod's localhost."""

from __future__ import annotations

import contextlib
import socket

from kcore.contracts.gap_recorder import GapRecorder
from kcore.contracts.gaps import Gap
from kcore.contracts.programs import is_stand_in
from kcore.ip import IPV4
from knode.network.netns.listening import has_listener
from knode.node.linux import loopback
from knode.pods.state import PodState
from knode.runtime.driver import LOCALHOST

NOT_ON_LOCALHOST = 'Port-forward reached a server that does not listen on localhost. Let it listen on 0.0.0.0.'


def record_forward_gap(gaps: GapRecorder, state: PodState, sock: socket.socket) -> None:
    """Record a gap if this connection has reached a server of the pod that does not listen on localhost."""
    facts = [records[-1].facts for records in state.records().values()]
    # Stand-ins and host programs bind the pod's address, because they may have the machine's network.
    runs_images = all(one.own_root and not is_stand_in(one.image_id) for one in facts)
    with contextlib.suppress(OSError):  # the server has reset already, or the kernel lacks sock_diag
        if runs_images and _is_past_localhost(state, sock.getpeername()[:2]):
            gaps.record_case(Gap.CONNECTIONS, NOT_ON_LOCALHOST, f'Pod {state.key}')


def _is_past_localhost(state: PodState, server: loopback.Endpoint) -> bool:
    """Whether the server at this end of a connection listens on the pod's address alone. Raises OSError."""
    if server[0] in {LOCALHOST, '::1'}:
        return False
    if state.own_network:  # a traced server that listens on all addresses is really at the pod's
        return not state.driver.capabilities.is_traced or loopback.is_marked(loopback.exact_mark(server))
    # A pod that shares the machine's network without asking for it has to bind its address.
    is_on_host = bool(state.pod['spec'].get('hostNetwork')) and IPV4.is_address(server[0])
    return is_on_host and has_listener(*server) and not has_listener(LOCALHOST, server[1])
