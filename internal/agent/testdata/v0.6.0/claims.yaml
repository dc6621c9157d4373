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
--- # before-install.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: before-install, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: before-install}}
  template:
    metadata: {labels: {app: before-install}}
    spec:
      containers:
      - name: main
        image: "app:1"
        volumeMounts: [{name: data, mountPath: /data}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: before-install}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: before-install, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: batch/v1
kind: Job
metadata: {name: before-install-pre, namespace: shop, annotations: {helm.sh/hook: pre-install}}
spec:
  backoffLimit: 0
  template:
    metadata: {labels: {app: before-install-pre}}
    spec:
      restartPolicy: Never
      containers: [{name: main, image: "task:1", volumeMounts: [{name: data, mountPath: /data}]}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: before-install}}]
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
--- # from-backup-stopped.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: from-backup-stopped, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: from-backup-stopped}}
  template:
    metadata: {labels: {app: from-backup-stopped}}
    spec:
      securityContext: {runAsUser: 1001, fsGroup: 1001}
      containers:
      - name: main
        image: "app:1"
        volumeMounts: [{name: data, mountPath: /data}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: from-backup-stopped}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: from-backup-stopped, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # from-backup.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: from-backup, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: from-backup}}
  template:
    metadata: {labels: {app: from-backup}}
    spec:
      securityContext: {runAsUser: 1001, fsGroup: 1001}
      containers:
      - name: main
        image: "app:1"
        volumeMounts: [{name: data, mountPath: /data}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: from-backup}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: from-backup, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # group.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: group, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: group}}
  template:
    metadata: {labels: {app: group}}
    spec:
      securityContext: {runAsUser: 1001, fsGroup: 1001}
      containers:
      - name: main
        image: "app:1"
        volumeMounts: [{name: data, mountPath: /data}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: group}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: group, namespace: shop}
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
--- # not-installed.yaml
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: not-installed, namespace: shop}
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
  progressDeadlineSeconds: 60
  strategy: {type: Recreate}
  selector: {matchLabels: {app: restoring}}
  template:
    metadata: {labels: {app: restoring}}
    spec:
      containers:
      - name: main
        image: "app:2"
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
