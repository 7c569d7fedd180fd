"""CronJob: a Job at every time that a schedule names.

Irreversible: a Job is started, replaced or deleted after a read of the CronJob.
"""
