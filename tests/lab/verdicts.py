"""The lines with which a long run reports what it has checked."""

PROBLEMS_SHOWN = 20


def verdict(what: str, problems: list[str]) -> bool:
    """Print PASS, or FAIL with the first problems. Returns whether there were none."""
    print(f'{"FAIL" if problems else "PASS"}  {what}', *problems[:PROBLEMS_SHOWN], sep='\n      ', flush=True)
    return not problems
