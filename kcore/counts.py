"""A number with its noun, in the singular or the plural."""


def counted(count: int, noun: str) -> str:
    """Format a count of a noun whose plural ends in s, such as `1 node` or `2 nodes`."""
    return f'{count} {noun}' if count == 1 else f'{count} {noun}s'
