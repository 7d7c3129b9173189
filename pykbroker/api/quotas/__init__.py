"""Client quotas in the request pipeline.

Begin with request_quotas.py, which charges each request and throttles its client. request_costs.py measures the time that a
request takes, and quota_order.py sorts the responses of the quota APIs. The quotas themselves are in
server/security/quotas.py.
"""
