"""A file that the tracer keeps open."""

import os


class Held:
    """A descriptor of the tracer that stays open while anything refers to it. The tracer reaches it at `link`."""

    def __init__(self, fd: int) -> None:
        self.fd = fd
        self.link = b'/proc/%d/fd/%d' % (os.getpid(), fd)

    def __del__(self) -> None:
        os.close(self.fd)
