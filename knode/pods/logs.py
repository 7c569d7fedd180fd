"""Shows the logs of a pod to the log store and to log shippers, and deletes them once the store has read them."""

from collections.abc import Collection
from pathlib import Path

import structlog

from knode.pods.host import NodeServices
from knode.pods.state import PodState
from knode.runtime.driver import ContainerRecord

log = structlog.get_logger('knode.pods')


def collect_log(host: NodeServices, state: PodState, path: str) -> None:
    if host.logs is not None and not state.driver.capabilities.simulated:
        host.logs.follow(Path(path), lambda: state.desired)


async def finish_logs(host: NodeServices, directory: Path) -> None:
    """Let the log store read to the end the logs in the directory of a pod, or of one container."""
    if host.logs is not None:
        await host.logs.finish(directory)


def link_log(host: NodeServices, state: PodState, record: ContainerRecord) -> None:
    if host.log_directory is not None:
        try:
            host.log_directory.add(state.pod, record.id, Path(record.log))
        except OSError as e:  # the container runs nevertheless
            log.warning('log not linked', container=record.name, err=str(e))


async def remove_logs(host: NodeServices, uids: Collection[str]) -> None:
    if host.log_directory is not None and uids:
        try:
            await host.env.disk.offload(host.log_directory.remove, uids)
        except OSError as e:  # the next agent tries again
            log.error('logs not removed', err=str(e))
