"""Flow control under load: priority levels, fair queues, turns, in-flight limits."""
