"""The refusal of a script that cannot work on this operating system."""

import sys

EXIT_CODE = 2
"""As for a wrong command line. 1 would mean that the script has found a fault."""


def require_linux(command: str, reason: str) -> None:
    """On another system, end the script with one line such as `chaos --cluster needs Linux, for loop devices.`"""
    if sys.platform != 'linux':
        print(f'{command} needs Linux, {reason}.', file=sys.stderr)
        sys.exit(EXIT_CODE)
