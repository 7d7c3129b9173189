"""The code that the group and offset APIs share, and the broker's own requests about groups.

Begin with a handler, such as api/handlers/offset_commit.py, which uses offset_commits.py. The modules here validate requests
and build responses. The rules of groups belong in core/groups/, and their coordinator is in server/coordinators/.
"""
