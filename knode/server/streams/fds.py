"""Awaiting file descriptors: pipes and terminals, without a thread."""

import fcntl
import os
import struct
import termios

from kcore.env.readiness import wait_readable, wait_writable

READ_BYTES = 32 * 1024


async def read(fd: int) -> bytes:
    """Read from a non-blocking descriptor. Empty at its end, which for a terminal is when its last process is gone."""
    while True:
        try:
            return os.read(fd, READ_BYTES)
        except BlockingIOError:
            await wait_readable(fd)
        except OSError:
            return b''


async def write(fd: int, data: bytes) -> bool:
    """Write all of `data` to a non-blocking descriptor. Returns False if the reader is gone."""
    view = memoryview(data)
    while view:
        try:
            view = view[os.write(fd, view) :]
        except BlockingIOError:
            await wait_writable(fd)
        except OSError:
            return False
    return True


def resize(fd: int, width: int, height: int) -> None:
    """Set a terminal's size; its foreground group gets SIGWINCH. Raises OSError when `fd` is no terminal."""
    fcntl.ioctl(fd, termios.TIOCSWINSZ, struct.pack('HHHH', height & 0xFFFF, width & 0xFFFF, 0, 0))
