"""Decides whether a watch may resume where an earlier one has ended. `kcore.contracts.continuity` has the argument."""

from kclient.errors import ApiError, ClientError, Expired, TooManyRequests, failure
from kclient.reflector import TOO_LARGE


class Continuity:
    """The past of the store to which one cache's resourceVersion belongs."""

    def __init__(self) -> None:
        self._run = ''
        """The run of the API server that served the latest watch; empty if that named none."""
        self._is_open = False
        """Whether the latest request was a watch that a server has accepted."""

    def requesting(self, *, resumes: bool) -> None:
        """Note that a request is about to be sent. resumes: it is a watch from the cache's version, and not a list."""
        self._is_open = False
        if not resumes:
            self._run = ''

    def opened(self, header: str) -> None:
        """Take the runs that a watch response names. Raises Expired if the watch may continue another past."""
        runs = header.split(',')
        if self._run and self._run not in runs:
            raise Expired(failure(410, 'Expired', 'the store may have gone back since the last watch'))
        self._run = runs[0]
        self._is_open = True

    def is_broken_by(self, error: ClientError) -> bool:
        """Whether the cache must be listed again after its request has failed with this error."""
        if isinstance(error, ApiError) and error.has_cause(TOO_LARGE):
            return True
        return not (self._run or self._is_open or isinstance(error, TooManyRequests))
