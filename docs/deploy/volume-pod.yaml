# A pod that mounts the volume of a stopped broker, for a backup or a restore. docs/cluster/kubernetes.md fills in the upper-case words.
apiVersion: v1
kind: Pod
metadata:
  name: volume-INDEX
  namespace: kafka
  labels: {app: pykbroker-volume}
spec:
  automountServiceAccountToken: false
  # As process 1, sleep ignores SIGTERM.
  terminationGracePeriodSeconds: 1
  securityContext:
    runAsNonRoot: true
    runAsUser: 1000
    runAsGroup: 1000
    fsGroup: 1000
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: volume
      image: IMAGE
      command: [sleep, infinity]
      workingDir: /var/lib/pykbroker
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: data, mountPath: /var/lib/pykbroker}
  volumes:
    - name: data
      persistentVolumeClaim: {claimName: data-pykbroker-INDEX}
