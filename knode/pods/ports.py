"""The port that a probe or a hook names. Source: ResolveContainerPort in pkg/probe/util.go."""

from kcore.meta.objects import Obj


def port_number(container: Obj, port: int | str) -> int:
    """Resolve a probe's port, which is a number or the name of a container's port. Raises ValueError."""
    if isinstance(port, int):
        number = port
    else:
        named = [int(p['containerPort']) for p in container.get('ports') or () if p.get('name') == port]
        if not named and not port.isdigit():
            raise ValueError(f'strconv.Atoi: parsing "{port}": invalid syntax')  # what users look for
        number = named[0] if named else int(port)
    if not 0 < number < 65536:
        raise ValueError(f'invalid port number: {number}')
    return number
