"""One process of the ingress proxy."""

import asyncio
import os
import socket
from contextlib import closing, suppress

from kclient.api import Client
from kclient.kubeconfig import load
from kcore.contracts.gap_recorder import GapRecorder
from kcore.contracts.gaps import outer_collection
from kcore.env import Env
from kcore.env.openfiles import client_descriptors
from kcore.linux import resume_when_orphaned
from kcore.process import Ready
from kcore.tasks import first
from kingress.config import IngressConfig
from kingress.controller import Controller
from kingress.dial import Dialer
from kingress.proxy.server import CONNECTIONS_MAX

GRACE_S = 2.5
"""The time that requests in flight get at shutdown. The controller manager waits slightly longer."""


async def run(config: IngressConfig, env: Env, ready: Ready) -> None:
    """Serve until cancelled. Raises ConfigError."""
    if config.supervised:
        resume_when_orphaned()
    connections_max = min(CONNECTIONS_MAX, client_descriptors() // 2)
    async with Client(load(config.kubeconfig, env), env, user_agent=f'kubeling-ingress/{config.identity}') as client:
        dialer = Dialer(env, client.config.servers, config.private_ranges, config.load_balancer_cidr, config.policy_dir)
        with closing(dialer):
            await dialer.prepare()
            gaps = GapRecorder(env, config.gap_dir, collection=outer_collection())
            controller = Controller(
                client,
                config.identity,
                dialer.dial,
                connections_max,
                gaps=gaps,
                domain=config.cluster_domain,
                localhost_port=config.localhost_port,
            )
            controller.server.true_client = dialer.true_client
            try:
                await first(controller.run(ready), *([_answer_pings()] if config.supervised else []))
            finally:
                await controller.server.close(GRACE_S)


async def _answer_pings() -> None:
    """Answer the controller manager's pings, and return when it has gone."""
    with socket.socket(fileno=os.dup(0)) as line, suppress(ConnectionError):
        line.setblocking(False)
        while ping := await asyncio.get_running_loop().sock_recv(line, 1):
            line.send(ping)
