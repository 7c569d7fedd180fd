"""`scripts/twin`: compares the API servers, unless its first argument names another mode."""

import importlib
import sys

from tests.twin.sides import SetupError

MODES = {
    'access': 'chains.access.command',
    'scenarios': 'scenarios.command',
    'controllers': 'generated.command',
    'churn': 'churn',
    'pods': 'pods.command',
    'races': 'races.command',
    'planted': 'pods.planted',
    'custom': 'chains.custom.command',
    'admission': 'chains.admission.command',
    'kctl': 'kctl.command',
    'kctl-scripts': 'kctl.acceptance',
}


def main(arguments: list[str]) -> int:
    named = MODES.get(''.join(arguments[:1]))
    mode = importlib.import_module(f'tests.twin.{named or "command"}')
    try:
        return int(mode.main(arguments[1:] if named else arguments))
    except SetupError as error:
        print(f'twin: {error}', file=sys.stderr)
        return 2


if __name__ == '__main__':
    sys.exit(main(sys.argv[1:]))
