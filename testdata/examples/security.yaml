# A restricted container: a non-root user, no capabilities, a read-only root file system and
# the runtime's default seccomp profile. The volume at /tmp is writable.
#
# `nodelet logs api` prints the user and the result of writing to each path.
apiVersion: v1
kind: Pod
metadata:
  name: api
spec:
  terminationGracePeriodSeconds: 2
  securityContext:
    runAsNonRoot: true
    runAsUser: 1000
    runAsGroup: 1000
    fsGroup: 1000
    seccompProfile:
      type: RuntimeDefault
  containers:
  - name: api
    image: busybox:1.37
    command:
    - sh
    - -c
    - |
      id
      touch /tmp/file && echo "Can write to /tmp"
      touch /file || echo "Cannot write to /"
      exec sleep infinity
    securityContext:
      allowPrivilegeEscalation: false
      readOnlyRootFilesystem: true
      capabilities:
        drop: ["ALL"]
    volumeMounts:
    - name: tmp
      mountPath: /tmp
  volumes:
  - name: tmp
    emptyDir:
      sizeLimit: 10Mi
