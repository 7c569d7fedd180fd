"""`python -m kingress`: one process of the ingress proxy."""

import sys

from kcore import imports

with imports.quickly():
    from kcore import process

    # Our logging comes first: it decides what structlog takes in.
    # isort: split
    from kingress.app import run
    from kingress.config import IngressConfig


def main() -> int:
    return process.main('kingress', run, IngressConfig.load(prog='kingress'))


if __name__ == '__main__':
    sys.exit(main())
