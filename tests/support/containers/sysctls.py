"""The files by which a node recognises the causes of a refusal of namespaces."""

UBUNTU = {'kernel__apparmor_restrict_unprivileged_userns': '1'}
FROM_IMAGE = {'__.dockerenv': '', '__proc__self__mountinfo': '21 1 8:1 / / rw'}
IN_DOCKER = FROM_IMAGE | {'__proc__self__mountinfo': '22 21 8:1 /hostname /etc/hostname rw'}
IN_PODMAN = IN_DOCKER | {'__run__.containerenv': ''}


class Settings:
    """A fake disk with the given files of /proc/sys."""

    def __init__(self, **given):
        self.given = {name.replace('__', '/'): value for name, value in given.items()}

    def read(self, path):
        name = str(path).removeprefix('/proc/sys/')
        if name not in self.given:
            raise FileNotFoundError(path)
        return f'{self.given[name]}\n'.encode()

    def exists(self, path):
        return str(path) in self.given
