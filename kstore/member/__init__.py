"""The server side of a member: connections, requests, routing and the leader's work. Start reading at `member.py`."""
