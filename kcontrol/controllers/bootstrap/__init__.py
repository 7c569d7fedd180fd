"""Bootstrap tokens: sign the public cluster description with them, and clear away those that have expired.

Irreversible: a token is deleted for its age by its own fields, and only under a plausible clock.
"""
