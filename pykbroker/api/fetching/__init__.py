"""The steps of a Fetch request, in the order in which handlers/fetch.py takes them.

1. preparation.py records a follower's fetch offsets, and sets aside the idle partitions of a session.
2. passes.py reads the other partitions, at once or in chunks. reading.py reads each one, and message_sets.py converts the
   records for old clients.
3. delayed.py waits if there are too few bytes, and repeats step 2.
4. responses.py updates the session, and builds the response.

cached.py replaces these steps for the usual request without a session. core/fetch_sessions.py has the rules of sessions, and
server/partitions/idle_partitions.py watches their idle partitions.
"""
