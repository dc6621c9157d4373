--- # abandoned.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: abandoned, namespace: shop, annotations: {nodelet.dev/rollback-volume: data}}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: abandoned}}
  template:
    metadata: {labels: {app: abandoned}}
    spec:
      containers:
      - name: main
        image: "app:2"
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["true"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: abandoned}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: abandoned, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # abandoned-held.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: abandoned-held, namespace: shop, annotations: {nodelet.dev/rollback-volume: data}}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: abandoned-held}}
  template:
    metadata: {labels: {app: abandoned-held}}
    spec:
      containers:
      - name: main
        image: "app:migrates"
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["true"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: abandoned-held}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: abandoned-held, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # copy-failed.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: copy-failed, namespace: shop, annotations: {nodelet.dev/rollback-volume: data}}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: copy-failed}}
  template:
    metadata: {labels: {app: copy-failed}}
    spec:
      containers:
      - name: main
        image: "app:2"
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["true"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: copy-failed}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: copy-failed, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # copying.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: copying, namespace: shop, annotations: {nodelet.dev/rollback-volume: data}}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: copying}}
  template:
    metadata: {labels: {app: copying}}
    spec:
      containers:
      - name: main
        image: "app:2"
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["true"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: copying}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: copying, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # corrected.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: corrected, namespace: shop, annotations: {nodelet.dev/rollback-volume: data}}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: corrected}}
  template:
    metadata: {labels: {app: corrected}}
    spec:
      containers:
      - name: main
        image: "app:3"
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["false"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: corrected}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: corrected, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # corrected-late.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: corrected-late, namespace: shop, annotations: {nodelet.dev/rollback-volume: data}}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: corrected-late}}
  template:
    metadata: {labels: {app: corrected-late}}
    spec:
      containers:
      - name: main
        image: "app:3"
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["false"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: corrected-late}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: corrected-late, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # first-crashing.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: first-crashing, namespace: shop, annotations: {nodelet.dev/rollback-volume: data}}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: first-crashing}}
  template:
    metadata: {labels: {app: first-crashing}}
    spec:
      containers:
      - name: main
        image: "app:bad"
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["false"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: first-crashing}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: first-crashing, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # first-unready.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: first-unready, namespace: shop, annotations: {nodelet.dev/rollback-volume: data}}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: first-unready}}
  template:
    metadata: {labels: {app: first-unready}}
    spec:
      containers:
      - name: main
        image: "app:1"
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["false"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: first-unready}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: first-unready, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # hold.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: hold, namespace: shop, annotations: {nodelet.dev/rollback-volume: data, nodelet.dev/on-failure: Hold}}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: hold}}
  template:
    metadata: {labels: {app: hold}}
    spec:
      containers:
      - name: main
        image: "app:migrates"
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["false"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: hold}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: hold, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # hold-deadline.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: hold-deadline, namespace: shop, annotations: {nodelet.dev/rollback-volume: data, nodelet.dev/on-failure: Hold}}
spec:
  progressDeadlineSeconds: 60
  strategy: {type: Recreate}
  selector: {matchLabels: {app: hold-deadline}}
  template:
    metadata: {labels: {app: hold-deadline}}
    spec:
      containers:
      - name: main
        image: "app:2"
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["false"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: hold-deadline}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: hold-deadline, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # removing.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: removing, namespace: shop, annotations: {nodelet.dev/rollback-volume: data}}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: removing}}
  template:
    metadata: {labels: {app: removing}}
    spec:
      containers:
      - name: main
        image: "app:2"
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["true"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: removing}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: removing, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # restorable.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: restorable, namespace: shop, annotations: {nodelet.dev/rollback-volume: data}}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: restorable}}
  template:
    metadata: {labels: {app: restorable}}
    spec:
      containers:
      - name: main
        image: "app:2"
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["false"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: restorable}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: restorable, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # restore-failed.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: restore-failed, namespace: shop, annotations: {nodelet.dev/rollback-volume: data}}
spec:
  progressDeadlineSeconds: 60
  strategy: {type: Recreate}
  selector: {matchLabels: {app: restore-failed}}
  template:
    metadata: {labels: {app: restore-failed}}
    spec:
      containers:
      - name: main
        image: "app:2"
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["false"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: restore-failed}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: restore-failed, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # restored.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: restored, namespace: shop, annotations: {nodelet.dev/rollback-volume: data}}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: restored}}
  template:
    metadata: {labels: {app: restored}}
    spec:
      containers:
      - name: main
        image: "app:migrates"
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["false"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: restored}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: restored, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # restoring.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: restoring, namespace: shop, annotations: {nodelet.dev/rollback-volume: data}}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: restoring}}
  template:
    metadata: {labels: {app: restoring}}
    spec:
      containers:
      - name: main
        image: "app:migrates"
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["false"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: restoring}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: restoring, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # reverted.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: reverted, namespace: shop, annotations: {nodelet.dev/rollback-volume: data}}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: reverted}}
  template:
    metadata: {labels: {app: reverted}}
    spec:
      containers:
      - name: main
        image: "app:1"
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["true"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: reverted}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: reverted, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # settled.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: settled, namespace: shop, annotations: {nodelet.dev/rollback-volume: data}}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: settled}}
  template:
    metadata: {labels: {app: settled}}
    spec:
      containers:
      - name: main
        image: "app:2"
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["true"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: settled}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: settled, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # stateful.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: stateful, namespace: shop, annotations: {nodelet.dev/rollback-volume: data}}
spec:
  selector: {matchLabels: {app: stateful}}
  template:
    metadata: {labels: {app: stateful}}
    spec:
      containers:
      - name: main
        image: "app:2"
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["false"]}, periodSeconds: 60}
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # two-copies.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: two-copies, namespace: shop, annotations: {nodelet.dev/rollback-volume: data}}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: two-copies}}
  template:
    metadata: {labels: {app: two-copies}}
    spec:
      containers:
      - name: main
        image: "app:3"
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["true"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: two-copies}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: two-copies, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
