"""The commands that inspect and change a running cluster: its topics, groups, settings, ACLs and users."""
