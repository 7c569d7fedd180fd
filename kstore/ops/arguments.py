"""The types of the verbs' arguments. Each raises ArgumentTypeError, which argparse reports with the argument's name."""

import argparse
import math

from kcore.ip import split_address


def whole(text: str) -> int:
    try:
        number = int(text)
    except ValueError:
        raise argparse.ArgumentTypeError(f'{text!r}: wants a whole number') from None
    if not 0 <= number < 1 << 63:
        raise argparse.ArgumentTypeError(f'{text!r}: wants a number from 0 to 2^63-1')
    return number


def seconds(text: str) -> float:
    try:
        seconds = float(text)
    except ValueError:
        seconds = math.nan
    if not 0 < seconds < math.inf:
        raise argparse.ArgumentTypeError(f'{text!r}: wants seconds, more than 0')
    return seconds


def endpoints(text: str) -> list[tuple[str, int]]:
    parts = [part.removeprefix('http://').removeprefix('https://') for part in text.split(',')]
    if not all(map(_is_address, parts)):
        raise argparse.ArgumentTypeError(f'{text!r}: wants HOST:PORT,HOST:PORT')
    return [split_address(part) for part in parts]


def bump(text: str) -> int:
    if not text.isdecimal() or int(text) >= 1 << 61:
        raise argparse.ArgumentTypeError(f'{text!r}: wants a number from 0 to 2^61-1')
    return int(text)


def ids(text: str) -> tuple[int, ...]:
    try:
        found = tuple(sorted({int(part) for part in text.split(',')}))
    except ValueError:
        found = ()
    if not found or not all(0 < member < 1 << 31 for member in found):
        raise argparse.ArgumentTypeError(f'{text!r}: wants ID,ID,ID, each from 1 to 2^31-1')
    return found


def member(text: str) -> int:
    number = whole(text)
    if not 0 < number < 1 << 31:
        raise argparse.ArgumentTypeError(f'{text!r}: wants a member id from 1 to 2^31-1')
    return number


def address(text: str) -> str:
    if not _is_address(text):
        raise argparse.ArgumentTypeError(f'{text!r}: wants HOST:PORT')
    return text


def _is_address(text: str) -> bool:
    try:
        host, port = split_address(text)
        host.encode('idna')  # the resolver does this, and fails for an empty or a long label
    except ValueError:
        return False
    return bool(host) and 0 < port < 65536
