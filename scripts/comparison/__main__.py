"""`scripts/twin`: compares the API servers, or with the first argument `scenarios` the controllers."""

from __future__ import annotations

import importlib
import sys

from scripts.comparison.sides import SetupError


def main(arguments: list[str]) -> int:
    scenarios = arguments[:1] == ['scenarios']
    mode = importlib.import_module('scripts.comparison.' + ('scenarios.command' if scenarios else 'command'))
    try:
        return int(mode.main(arguments[scenarios:]))
    except SetupError as error:
        print(f'twin: {error}', file=sys.stderr)
        return 2


if __name__ == '__main__':
    sys.exit(main(sys.argv[1:]))
