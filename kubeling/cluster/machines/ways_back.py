"""The advice for a server that its cluster refuses, or whose disk is older or newer than the others'. Pure.

Each command is one that works in that state, and each that loses writes says so. `kctl help disks` has the states.
"""

from collections.abc import Collection, Iterator

from kubeling.cluster.machines.logs import StoreLogs

UNKNOWN_AUTHORITY = 'it runs, but its certificate is from an authority that this machine does not know'
OTHER_EPOCH = 'it runs, but its store member is from the other side of a recovery or a restore'


def listed(names: Collection[str]) -> str:
    return ' and '.join(sorted(names))


def replace_on(name: str) -> str:
    return f'`kctl cluster replace store-1` on {name}'


def rejoin_server(name: str, url: str) -> str:
    """The steps by which a server gets the present keys, through the server at `url`."""
    return (
        f'stop {name}, and run `kctl machines remove {name} --force` on a server that works. '
        f'Then run `kctl server --join {url} --token-file -` on {name}, with a new token. Its volumes stay.'
    )


def if_newer(name: str) -> list[str]:
    """The warning that follows the advice to join again. No server can tell whose disk is the newer one."""
    return [
        f'If the other servers were put back from older images, that loses the writes that only {name} has.',
        f'To keep those instead, stop all servers and run `kctl server --recover` on {name}.',
        f'That loses the writes which {name} lacks. Then run `kctl server --join URL` on the others, with a token.',
    ]


def beside_leader(logs: StoreLogs, name: str, leader: str, *, runs: bool) -> Iterator[str]:
    """The reason and the advice for a member that takes no part in a store that works. runs: its server does."""
    is_behind = logs.is_only_behind(name, leader)
    if is_behind:
        yield f'  {name}: its store member is an old copy, and takes no part. {leader} has the longest log.'
    else:
        yield f'  {name}: its store member and the others refuse each other. It may have writes that they lack.'
    if not runs:  # it may have retired, or lack the keys, and then its member cannot be replaced
        yield f'    Start {name} if it is stopped. Its terminal gives the way back.'
    elif is_behind:
        yield f'    Run {replace_on(name)}. That loses no write.'
    else:
        yield f'    To give those up and keep the running cluster, run {replace_on(name)}.'
        yield f'    To keep them, stop all servers and run `kctl server --recover` on {name}.'
        yield f'    That loses the writes which {name} lacks. Then start each other server with a new token and'
        yield '    `kctl server --join URL`. Without that they form a separate cluster.'


def reasons(logs: StoreLogs) -> Iterator[str]:
    """Why the members of a store without a leader refuse each other."""
    for name in sorted(logs.outdated):
        yield f'  {name}: its store member is an old copy, so it and the others refuse each other.'
    for pair in sorted(logs.diverged):
        yield f'  {listed(pair)}: their store members have different histories, and refuse each other.'


def without_leader(logs: StoreLogs, unseen: Collection[str], strangers: Collection[str]) -> Iterator[str]:
    """The advice for members that cannot commit because they refuse each other.

    unseen: the servers whose member is silent. strangers: those whose member runs with other keys or another epoch.
    """
    name = logs.longest
    if unseen:
        yield f'Start {listed(unseen)} first, whose log may be longer. Go on only if that is lost for good.'
    if strangers:
        yield f'The log of {listed(strangers)} cannot be compared: run `kctl machines` there. To give it up, stop it.'
    rivals = logs.diverged_from(name)
    if rivals:  # an old copy that has led since has the later term, so the order of the logs tells nothing
        choice = ' or '.join(sorted((name, *rivals)))
        yield f'No log has all writes. Choose {choice}, stop it, and run `kctl server --recover` there.'
        yield 'That loses the writes which only the others have.'
    else:
        yield f'{name} has the longest log. Stop {name}, and run `kctl server --recover` there.'
        yield 'That loses the writes which came after the end of that log.'
    yield 'The other servers then stop, and say how to join again.'
