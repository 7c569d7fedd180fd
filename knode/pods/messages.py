"""The termination message of a container: the end of its file, or of its log.

Source: kuberuntime_container.go getTerminationMessage, status_manager.go normalizeStatus.
"""

from pathlib import Path

from kcore.meta.objects import Obj
from knode.logs.live.ends import end_of
from knode.logs.live.records import Formatter, LogOptions
from knode.pods.paths import PodPaths
from knode.runtime.driver import ContainerRecord

TERMINATION_MESSAGE_BYTES_MAX = 4096
"""The most bytes of a termination message that are taken from the end of the container's file."""
FALLBACK_LINES_MAX = 80
FALLBACK_BYTES_MAX = 2048
"""The most bytes of a termination message that are taken from the end of the container's log."""
FALLBACK_READ_BYTES = 64 * 1024
"""Bytes read from the log's end: enough for 2 KiB of text in one-letter lines, each with its time and stream."""
POD_MESSAGES_BYTES_MAX = 12 * 1024
"""Most bytes of termination messages of all containers of a pod together."""


def termination_message(paths: PodPaths, c: Obj, record: ContainerRecord, of: int) -> str:
    """Read a container's termination message, or its log's end if the policy says so. of: the number of containers."""
    text = end_of(paths.termination(record.name, record.attempt), TERMINATION_MESSAGE_BYTES_MAX)
    if not text and c.get('terminationMessagePolicy') == 'FallbackToLogsOnError' and record.exit_code:
        records = end_of(Path(record.log), FALLBACK_READ_BYTES).split(b'\n')[-FALLBACK_LINES_MAX - 1 :]
        text = Formatter(LogOptions()).text(b'\n'.join(records))[-FALLBACK_BYTES_MAX:]
    return text[: POD_MESSAGES_BYTES_MAX // max(of, 1)].decode(errors='replace')
