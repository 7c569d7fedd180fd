"""What a running cluster reports to its user: progress, status, and the lines of three terminals."""
