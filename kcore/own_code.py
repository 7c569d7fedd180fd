"""The folder from which this process loads Kubeling: a checkout, an installation, or a copy (`kcore.code_copy`).

As a program, `python own_code.py MODULE ARGUMENTS…` runs a module from the folder in which this file lies.
The shims import this module, so it must stay quick to import.
"""

import contextlib
import fcntl
import os
import sys

LOCK_FILE = '.kubeling-in-use'
"""Only a copy has this file. Whatever runs from the copy holds a shared lock on it."""


def root() -> str:
    """The folder that has our packages."""
    return os.path.dirname(os.path.abspath(sys.modules['kcore'].__path__[0]))


def keep() -> None:
    """If this process runs from a copy, keep that from being deleted for as long as it or one of its forks lives.

    It opens a descriptor, so call it again after closing all of them.
    """
    with contextlib.suppress(FileNotFoundError):
        fcntl.flock(os.open(os.path.join(root(), LOCK_FILE), os.O_RDONLY), fcntl.LOCK_SH)


def command(module: str, *arguments: str) -> list[str]:
    """The command that runs one of our modules from the same folder, whatever the working directory holds."""
    return [sys.executable, '-P', os.path.join(root(), 'kcore', 'own_code.py'), module, *arguments]


if __name__ == '__main__':
    import runpy

    folder = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
    if folder not in sys.path:  # site-packages must stay behind the standard library
        sys.path.insert(0, folder)
    del sys.argv[0]
    runpy.run_module(sys.argv[0], run_name='__main__', alter_sys=True)
