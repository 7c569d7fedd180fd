"""Types of arguments that several modes of the twin take."""

import argparse
import re


def as_seeds(text: str) -> range:
    found = re.fullmatch(r'(\d+)(?:-(\d+))?', text)
    if not found:
        raise argparse.ArgumentTypeError('it takes a number, or a range such as 1000-1999')
    return range(int(found[1]), int(found[2] or found[1]) + 1)


def as_pattern(text: str) -> re.Pattern[str]:
    try:
        return re.compile(text)
    except re.error as error:
        raise argparse.ArgumentTypeError(f'{text!r}: {error}') from error
