"""`python -m bench.counted CHECKOUT`: make the calls that standard input lists, with the packages of a checkout.

The input is JSON. Each call has the name of a module of this package, that of a function, and its arguments.
"""

import importlib
import json
import sys


def main() -> None:
    sys.path.insert(0, sys.argv[1])
    for module_name, function, *arguments in json.load(sys.stdin):
        module = importlib.import_module(f'bench.counted.{module_name}')
        module.run(getattr(module, function)(*arguments))


if __name__ == '__main__':
    main()
