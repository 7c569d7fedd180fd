"""Mounts, and a folder for `hostPath` volumes."""


def mounted(*mounts, **more):
    """The spec of a container with these (volume, mount path, further fields)."""
    return {'volumeMounts': [{'name': m[0], 'mountPath': m[1], **dict(*m[2:])} for m in mounts], **more}


def host_paths(**paths):
    """hostPath volumes by name, from a path or from (path, type)."""
    pairs = {name: (path, '') if isinstance(path, str) else path for name, path in paths.items()}
    return [{'name': name, 'hostPath': {'path': path, 'type': kind}} for name, (path, kind) in pairs.items()]
