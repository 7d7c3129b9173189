"""The parts of the request pipeline in api/dispatch.py, which apply to every API.

Begin with bound_apis.py, which has the steps of one API version and the hooks that features add to them. eager.py runs a
handler without a task, long_requests.py keeps an expensive request from blocking others, and request_sizes.py measures a
request before it is parsed. dispatchers.py chooses the dispatcher for a broker's settings.
"""
