"""The steps of a Fetch request, in the order in which handlers/fetch.py takes them.

1. request.py has `Fetch`, the request in progress, which opens its session.
2. preparation.py records a follower's fetch offsets, and sets aside the idle partitions of a session.
3. reading.py reads the other partitions, for a follower or a consumer. rows.py reads one partition and builds its row, and
   message_sets.py converts the records for old clients.
4. delayed.py decides whether to respond now. If not, it waits and repeats step 3.
5. responses.py updates the session, and builds the response.

cached.py replaces steps 3 and 5 for the usual request without a session. core/fetch_sessions.py has the rules of sessions,
and server/partitions/idle_partitions.py watches their idle partitions.
"""
