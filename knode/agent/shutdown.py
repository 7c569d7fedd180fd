"""Graceful node shutdown: terminate the pods and report it, so that they are replaced at once, not after minutes.

Source: pkg/kubelet/nodeshutdown/nodeshutdown_manager_linux.go. Off by default: a stopped agent leaves its pods running.
"""

import asyncio
import contextlib
from collections.abc import Mapping

import structlog

from knode.node.config import NodeConfig, shutdown_phases
from knode.node.keeper import NodeKeeper
from knode.pods.manager import PodManager
from knode.pods.model import PodFailure
from knode.pods.resources import SYSTEM_CRITICAL_PRIORITY

log = structlog.get_logger('knode.shutdown')

AVOIDED_S = 4.0
"""The longest wait for the scheduler to stop sending new pods here, before the pods are terminated."""
REPORT_S = 4.0
"""Time for the final reports to the API, in addition to the pods' grace periods."""
REASON = 'Terminated'
MESSAGE = 'Pod was terminated in response to imminent node shutdown.'
DISRUPTION = 'TerminationByKubelet'


def phases_of(config: NodeConfig) -> dict[int, float]:
    """The shutdown's seconds by minimum pod priority; empty if the pods keep running without the agent."""
    phases = shutdown_phases(config.shutdown_grace_period_by_pod_priority)
    if phases:
        return phases
    whole = config.shutdown_grace_period_s
    critical = config.shutdown_grace_period_critical_pods_s
    if not whole:
        return {}
    return {0: whole - critical, SYSTEM_CRITICAL_PRIORITY: critical} if critical else {0: whole}


async def shut_down(keeper: NodeKeeper, manager: PodManager, phases: Mapping[int, float]) -> None:
    """Mark the node as not Ready and terminate its pods, in the phases of `phases_of`.

    Returns when the API knows, or AVOIDED_S + REPORT_S after the grace. Raises nothing but cancellation.
    """
    grace_s = sum(phases.values())
    log.info('node shuts down', grace_s=grace_s)
    try:
        async with asyncio.timeout(AVOIDED_S + grace_s + REPORT_S):
            await keeper.close()
            # Before the taint is there, replacements would be sent here; a controller that is just being replaced
            # itself takes a few seconds to set it. Meanwhile the pods go on serving.
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(AVOIDED_S):
                    await keeper.avoided.wait()
            await manager.terminate(PodFailure(REASON, MESSAGE, None, DISRUPTION), phases)
    except TimeoutError:
        log.warning('node shutdown was cut short: not every pod has ended, or the API was out of reach')
