"""How the garbage collector learns that the API server has corrected the owner references of earlier releases."""

OWNERS_CORRECTED = 'owners_corrected'
"""The field that says so, in the stored record of the release and in the response at its URL path."""
