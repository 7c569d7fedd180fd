"""`kstore FLAGS` runs a member, and `kstore status|get|put|...` talks to one.

A member takes either etcd's flags or its own (`kstore.config`), whichever the command line has. If that could be
either, the script `kstore` takes etcd's, and `python -m kstore` its own.
"""

import contextlib
import sys

from kcore import imports, interpreter, output
from kcore.terminal import Terminal

with interpreter.checked(), imports.quickly():
    from kcore import code_copy, gitignore, process
    from kcore.env import Env
    from kstore.config import StoreConfig


def main(argv: list[str], *, like_etcd: bool = False) -> int:
    if argv and not argv[0].startswith('-'):
        with imports.quickly():
            from kstore.ops.cli import main as cli  # noqa: PLC0415 — a member's start does not need it

        return cli(argv, like_etcd=like_etcd)
    code_copy.enter()
    if _takes_etcd_flags(argv, like_etcd):
        with imports.quickly():
            from kstore.standalone import launch  # noqa: PLC0415 — and the command line does not need these

        return launch.main(argv)
    with imports.quickly():
        from kstore.server import run  # noqa: PLC0415

    config = StoreConfig.load(argv, prog='kstore')
    with contextlib.suppress(OSError):  # the member reports a directory that it cannot use
        gitignore.make_directory(Env.real().disk, config.data_dir)
    return process.main('kstore', run, config)


def _takes_etcd_flags(argv: list[str], default: bool) -> bool:
    given = {word[2:].partition('=')[0] for word in argv if word.startswith('--')}
    own = {name for name in given if name.removeprefix('no-').replace('-', '_') in StoreConfig.model_fields}
    if not default and given == own:
        return False
    from kstore.standalone.sources import is_etcds  # noqa: PLC0415

    return any(map(is_etcds, given - own)) or (default and all(map(is_etcds, own)))


def script() -> int:
    """The command `kstore`."""
    return _program(like_etcd=True)


def _program(*, like_etcd: bool) -> int:
    terminal = Terminal()
    try:
        with interpreter.checked():
            code = main(sys.argv[1:], like_etcd=like_etcd)
    except KeyboardInterrupt:  # while modules are still being loaded
        code = 130
    except output.Lost:
        code = 0  # `Terminal.exit_code` reports it
    return terminal.exit_code(code)


if __name__ == '__main__':
    sys.exit(_program(like_etcd=False))
