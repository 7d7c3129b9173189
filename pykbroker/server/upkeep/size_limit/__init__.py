"""The enforcement of `pykbroker.log.dir.max.bytes`. Kafka has no counterpart.

Each log directory has a task (limiter.py). It makes a *pass* whenever the directory has grown by a *step*, which is a 32nd
of the limit, and otherwise every few seconds. A pass does four things:

1. It rolls the active segments that have grown large. Only whole segments can be freed, and one of 1 GiB may be the whole
   topic. Followers roll too, because they can free only the segments that are entirely below their leader's log start.
2. Above the limit, it plans which segments give way (core/size_limit.py), and deletes those of the partitions that it leads.
3. If the directory nears its *ceiling* nevertheless, which is an eighth above the limit, *substitutes* give way: the
   partitions of the same topic that it leads, or all unprotected logs if protected topics fill the directory.
4. If that is not enough, it blocks topics (blocking.py). Their writes are then rejected (partitions/directory_space.py).

Invariants:

1. Only a leader deletes, and its followers adopt its log start offset, as with retention. So an election brings no
   records back, and loses no others.
2. Nothing at or above the last stable offset is deleted, because no `read_committed` consumer can have read it.
3. The plan covers all replicas in the directory, including followers and logs with an open transaction. Below the ceiling,
   what cannot be deleted here and now is not taken from another log. Otherwise each of three brokers would delete the whole
   excess from the third that it leads. A smaller topic never pays for the largest one's open transaction or leader.
4. Only a topic that should give way, and cannot, is blocked. Internal topics never are, and they lose nothing.

A protected topic is blocked at the limit, and any other one at the ceiling. Followers stop two steps above the ceiling, so
brokers with equal limits and equal replicas keep them in sync.

Example: three brokers have a limit of 64 GB, and all replicas of `debug`, whose 6 partitions have 10 GB each. At 64 GB, each
broker plans to free 2 GB, a third of a GB in each partition. It deletes that in the two partitions that it leads, and learns
of the other four deletions from its next fetches. If one broker had a limit of 32 GB instead, it would reach its ceiling of
36 GB, block `debug`, and leave the ISRs of the partitions that it follows.

reports.py logs both events, and keeps them for the metrics.
"""
