# Three nodes in the namespace kafka, for Kubernetes 1.28 or newer. docs/cluster/kubernetes.md creates the secret that they mount.
apiVersion: v1
kind: Service
metadata: {name: pykbroker, namespace: kafka}
spec:
  clusterIP: None
  # The nodes must find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector: {app: pykbroker}
  ports:
    - {name: clients, port: 9092}
    - {name: controller, port: 9093}
    - {name: metrics, port: 9308}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: pykbroker, namespace: kafka}
spec:
  maxUnavailable: 1
  # A pod that is not ready can be evicted while all others are ready. Do not use AlwaysAllow: no pod is ready while
  # one registered broker is unreachable, and drains could then evict all pods.
  unhealthyPodEvictionPolicy: IfHealthyBudget
  selector:
    matchLabels: {app: pykbroker}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: pykbroker, namespace: kafka}
spec:
  serviceName: pykbroker
  # Change this whenever you scale. Otherwise `kubectl apply` removes brokers that still have partitions.
  replicas: 3
  # A new cluster starts only when all voters are up.
  podManagementPolicy: Parallel
  # A rollout waits for each pod that it has restarted, but begins even if another one is down. Check /health first.
  updateStrategy: {type: RollingUpdate}
  selector:
    matchLabels: {app: pykbroker}
  template:
    metadata:
      labels: {app: pykbroker}
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 120
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: pykbroker}
      containers:
        - name: pykbroker
          image: registry.example.com/pykbroker:3.0.0
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: INDEX
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
            - {name: DOMAIN, value: pykbroker.kafka.svc.cluster.local}
            - name: VOTERS
              value: 0@pykbroker-0.$(DOMAIN):9093,1@pykbroker-1.$(DOMAIN):9093,2@pykbroker-2.$(DOMAIN):9093
            # An emptyDir for /tmp would make `kubectl drain` refuse the pod.
            - {name: TMPDIR, value: /dev/shm}
          # A pod that is not among the voters is only a broker.
          command:
            - sh
            - -c
            - |
              case ",$VOTERS" in
                *",$INDEX@"*) exec pykbroker container "$@" ;;
                *) exec pykbroker container "$@" --set=process.roles=broker ;;
              esac
            - sh
          args:
            - pykbroker
            - serve
            - --config=/etc/pykbroker/server.properties
            - --set=node.id=$(INDEX)
            - --set=advertised.listeners=CLIENTS://$(POD).$(DOMAIN):9092
            - --set=controller.quorum.voters=$(VOTERS)
          ports:
            - {name: clients, containerPort: 9092}
            - {name: controller, containerPort: 9093}
            - {name: metrics, containerPort: 9308}
          # /live responds from the beginning of startup, so it never ends a log recovery or the wait for a quorum.
          startupProbe:
            httpGet: {path: /live, port: metrics}
            failureThreshold: 30
          livenessProbe:
            httpGet: {path: /live, port: metrics}
            timeoutSeconds: 5
            failureThreshold: 6
          # The disruption budget counts the ready pods, so a pod is ready only if it could take over from another one.
          # It must pass for 35 s, so that the other pods' probes and the clients' attempts at its former address have ended.
          readinessProbe:
            httpGet: {path: /in-sync, port: metrics}
            periodSeconds: 5
            # /in-sync waits up to 5 s for the quorum leader, and then up to 5 s for the brokers.
            timeoutSeconds: 12
            # A single probe can fail while topics are being created.
            failureThreshold: 2
            successThreshold: 8
          resources:
            requests: {cpu: "1", memory: 1Gi}
            # The broker derives its memory for requests from this limit (docs/broker/limits.md).
            limits: {memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/pykbroker}
            - {name: config, mountPath: /etc/pykbroker, readOnly: true}
      volumes:
        - name: config
          secret: {secretName: pykbroker, defaultMode: 288} # 0440
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 100Gi}
---
# The metrics port has no authentication, and shows the names of all topics, groups and clients.
# The probes pass without a rule, because a policy never blocks a pod's own node.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: pykbroker, namespace: kafka}
spec:
  podSelector:
    matchLabels: {app: pykbroker}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 9092}]
    - ports: [{port: 9093}]
      from:
        - podSelector:
            matchLabels: {app: pykbroker}
    # A pod's labels are its owner's choice, so the namespace needs a label too.
    - ports: [{port: 9308}]
      from:
        - namespaceSelector:
            matchLabels: {pykbroker-metrics: allowed}
          podSelector:
            matchLabels: {app.kubernetes.io/name: prometheus}
