"""Tells the log store which logs of a pod exist, and lets it read them to the end before they are deleted."""

from __future__ import annotations

from pathlib import Path

from knode.pods.host import Host
from knode.pods.state import PodState


def collect_log(host: Host, state: PodState, path: str) -> None:
    if host.logs is not None and not state.driver.capabilities.simulated:
        host.logs.follow(Path(path), lambda: state.wanted)


async def finish_logs(host: Host, directory: Path) -> None:
    """Let the log store read to the end the logs in the directory of a pod, or of one container."""
    if host.logs is not None:
        await host.logs.finish(directory)
