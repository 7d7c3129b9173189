# docker build -t pykbroker -f docs/container/Dockerfile . && docker run --rm -p 127.0.0.1:9092:9092 pykbroker
FROM python:3.13 AS build
# Unlike the slim image, this one has Git, a C compiler and the Kerberos headers.
RUN pip wheel --no-cache-dir --no-deps --wheel-dir /wheels gssapi
WORKDIR /src
COPY . .
RUN PYKBROKER_COMPILED=1 pip wheel --no-cache-dir --no-deps --wheel-dir /wheels .

FROM python:3.13-slim
WORKDIR /src
# Health checks written for other images use curl, nc and Kafka's scripts.
RUN apt-get update && apt-get install -y --no-install-recommends curl libgssapi-krb5-2 netcat-openbsd && rm -r /var/lib/apt/lists/*
COPY --from=build /wheels /wheels
COPY docs/container/kafka_scripts.sh ./
RUN pip install --no-cache-dir /wheels/gssapi-*.whl "$(echo /wheels/pykbroker-*.whl)[auth,conformance,kerberos,registry]" && sh kafka_scripts.sh
# The container may run as any user.
RUN useradd --uid 1000 --gid 0 --no-create-home pykbroker && mkdir /var/lib/pykbroker-container \
  && chmod 1777 /var/lib/pykbroker-container /src /opt/kafka/config /opt/bitnami/kafka/config /opt/bitnami/kafka/config/certs
# A server that is started as root takes over its data directories, which may be root's, and then becomes this user before
# it opens a port. With `docker run --user 1000:0` or Kubernetes' runAsUser, nothing runs as root.
ENV PYKBROKER_RUN_AS=1000:0
# Kerberos must write its replay cache, and this directory is writable even with a read-only root.
ENV KRB5RCACHEDIR=/dev/shm
EXPOSE 9092
ENTRYPOINT ["pykbroker", "container"]
