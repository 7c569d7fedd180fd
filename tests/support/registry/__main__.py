"""`python -m tests.support.registry --port 5000 nginx redis`: serve test images on loopback until interrupted."""

import argparse
import signal

from tests.support.registry.fixture import LocalRegistry
from tests.support.registry.recipes import RECIPES


def main() -> None:
    parser = argparse.ArgumentParser(prog='tests.support.registry', description=__doc__)
    parser.add_argument('--port', type=int, default=5000)
    parser.add_argument('images', nargs='*', choices=[*RECIPES, []], help='default: all')
    args = parser.parse_args()
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT, signal.SIGTERM})
    with LocalRegistry(port=args.port) as registry:
        for name in args.images or RECIPES:
            print(registry.image(name), flush=True)
        signal.sigwait({signal.SIGINT, signal.SIGTERM})


if __name__ == '__main__':
    main()
