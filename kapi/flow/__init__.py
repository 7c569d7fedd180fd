"""Flow control under load: priority levels, fair queues, turns, in-flight limits.

The server is single-threaded, so it also limits how much work starts per event-loop iteration: normally one unit.
Priority levels, queues, rejections, new connections, large writes and 128 KiB chunks of large responses take turns.
One more request may start from a flow that was idle. So bad credentials, overflowing queues, handshakes and large lists
give a flood no more of the thread than valid requests would.

An iteration costs some hundredths of a millisecond, which lowers a busy client's read rate. A flow that has been
alone for about 0.1 s may start `turns.PLACES_ALONE` requests per iteration until another flow arrives.

`/debug/api_priority_and_fairness/dump_priority_levels`, `…/dump_queues` and `…/dump_requests` show seats and waiting
requests. The metrics are `apiserver_flowcontrol_*`.
"""
