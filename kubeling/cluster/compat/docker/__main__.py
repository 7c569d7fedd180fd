"""The process of a registry container. Its arguments are a pid file and the flags of `kubeling.build.registry`.

It leaves its caller's session. Once it listens, it writes a line to standard output and closes that.
"""

import os
import sys
from pathlib import Path

from kcore import code_copy, process
from kcore.env import Env
from kubeling.build.registry.server import RegistryConfig, run
from kubeling.cluster.directory.processes import pid_file_content


def _report() -> None:
    os.write(1, b'ready\n')
    os.dup2(2, 1)


def main() -> int:
    config = RegistryConfig.load(sys.argv[2:], prog='registry')
    code_copy.enter()
    if os.fork():
        return 0
    pid_file = Path(sys.argv[1])
    Env.real().disk.replace(pid_file, pid_file_content(os.getpid(), pid_file))
    os.setsid()
    os.chdir('/')
    return process.main('registry', run, config, ready=_report)


if __name__ == '__main__':
    raise SystemExit(main())
