"""Bandwidths on the command line, as tc(8) writes them: `500kbit`, `10mbit`, `1gbit`."""

from __future__ import annotations

import re

UNITS = {'gbit': 1e9, 'mbit': 1e6, 'kbit': 1e3}


def parse_rate(text: str) -> float:
    """Parse a bandwidth into bits per second. Raises ValueError."""
    found = re.fullmatch(r'([0-9]{1,9}(?:\.[0-9]+)?)([kmg]bit)', text.lower())
    if not found:
        raise ValueError(f'invalid bandwidth "{text}": expected a number with a unit, such as 500kbit or 10mbit')
    return float(found[1]) * UNITS[found[2]]


def format_rate(bits_per_s: float) -> str:
    unit = next((unit for unit, size in UNITS.items() if bits_per_s >= size), 'kbit')
    return f'{bits_per_s / UNITS[unit]:g}{unit}'
