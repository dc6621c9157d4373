apiVersion: v1
kind: ConfigMap
metadata: {name: settings}
data: {app.conf: app, other.conf: other, run.sh: "#!/bin/sh\necho ran\n", .hidden: hidden}
binaryData: {binary: AAEC}
---
apiVersion: v1
kind: Secret
metadata: {name: tls}
stringData: {tls.key: key, tls.crt: certificate}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: variables}
data: {COLOR: blue, SHAPE: round, with-dash: dash, with.dot: dot, 1ST: digit, EMPTY: "", REFERENCE: $(COLOR), LINES: "a\nb"}
---
apiVersion: v1
kind: Secret
metadata: {name: variables}
stringData: {COLOR: red, PASSWORD: "p$$w$(SHAPE)"}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: edited}
data: {version: "VERSION", only-in-VERSION: "", app.conf: outer-VERSION}
---
apiVersion: v1
kind: Secret
metadata: {name: edited}
stringData: {version: "VERSION", app.conf: outer-VERSION}
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: data}
spec:
  storageClassName: manual
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
  hostPath: {path: OUT/claim}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {storageClassName: manual, volumeName: data, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: local}
spec:
  storageClassName: manual
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
  local: {path: OUT/local}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [edge]}]}]}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: local}
spec: {storageClassName: manual, volumeName: local, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
