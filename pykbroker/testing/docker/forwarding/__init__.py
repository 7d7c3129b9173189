"""`pykbroker run --docker --forward-to`: pass the images that pykbroker does not replace to a real engine.

That engine is the *upstream* engine, and its containers are *real*. Those in pykbroker's own engine are *local*. The
upstream engine owns all networks and named volumes; the local engine has a copy of those that its containers use.

    discovery.py       finds the upstream engine; upstream.py is its client
    forwarder.py       the state of a run, and the owner of each object
    routes.py          routes the requests; creation.py, merging.py and pruning.py handle those that concern both engines
    relay.py           copies a request and its response without interpreting them
    proxies.py         decides which local containers need a *proxy*: a real container that has their names and ports
    proxy.py           one proxy; it runs tunnel.py in the image of proxy_image.py
    ownership.py       the labels of a run, and the only way to select objects for removal
    cleanup.py         the process that removes what the run created
"""
