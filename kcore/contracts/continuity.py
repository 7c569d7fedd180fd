"""How a client knows that the store has not gone back while its watch was interrupted.

A store that returns from a disk image hands out the same revisions a second time, for other changes. Once it has passed
a client's revision, that number cannot tell the two pasts apart. Neither can anything that is stored, because the image
has it too. What does not go back with a disk is the memory of a process.

So an API server names its *run*: the time in which its watch cache has followed the store without a gap. A run lies
within one past, because the server exits if the store does not continue what it has seen (`kapi.storage.cache`).
Two runs lie in the same past if one has watched the other write (`kapi.storage.runs`). Each watch response names its
own run and those that it has watched. An informer resumes only if they include the run that it last heard from.

A failover and an election therefore cost no list and no request. A server that does not know the run has started about
when that ended, and would mostly have answered 410 anyway.

Kubernetes' API server names no run. But a store goes back only while no API server serves.
So its client lists again after a watch that it could not open. client-go does so too, unless the connection was
refused.

Three cases go unnoticed if the store has passed the client's revision by the time it returns: a frozen client of
servers that name no run, an API server whose memory went back with the disk, and one that has been cut off from the
store since before the image.
"""

RUNS_HEADER = 'Kubeling-Runs'
"""A header of each watch response: the server's own run, and then the others of the same past, separated by commas."""
