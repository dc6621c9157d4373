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
--- # after-hook.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: after-hook, namespace: shop, annotations: {nodelet.dev/rollback-volume: data}}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: after-hook}}
  template:
    metadata: {labels: {app: after-hook}}
    spec:
      containers:
      - name: main
        image: "app:2"
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["true"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: after-hook}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: after-hook, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: batch/v1
kind: Job
metadata: {name: after-hook-pre, namespace: shop, annotations: {helm.sh/hook: pre-upgrade}}
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      containers: [{name: main, image: "task:2", volumeMounts: [{name: data, mountPath: /data}]}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: after-hook}}]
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
        readinessProbe: {exec: {command: ["true"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: corrected}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: corrected, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # hold.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: hold, namespace: shop, annotations: {nodelet.dev/rollback-volume: data, nodelet.dev/on-failure: Hold}}
spec:
  progressDeadlineSeconds: 60
  strategy: {type: Recreate}
  selector: {matchLabels: {app: hold}}
  template:
    metadata: {labels: {app: hold}}
    spec:
      containers:
      - name: main
        image: "app:2"
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["false"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: hold}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: hold, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # no-room.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: no-room, namespace: shop, annotations: {nodelet.dev/rollback-volume: data}}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: no-room}}
  template:
    metadata: {labels: {app: no-room}}
    spec:
      containers:
      - name: main
        image: "app:2"
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["true"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: no-room}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: no-room, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # repair-held.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: repair-held, namespace: shop, annotations: {nodelet.dev/rollback-volume: data}}
spec:
  progressDeadlineSeconds: 60
  strategy: {type: Recreate}
  selector: {matchLabels: {app: repair-held}}
  template:
    metadata: {labels: {app: repair-held}}
    spec:
      containers:
      - name: main
        image: "app:2"
        command: [sleep, "86400"]
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["false"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: repair-held}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: repair-held, namespace: shop}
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
