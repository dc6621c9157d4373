--- # crashed-once.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: crashed-once, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: crashed-once}}
  template:
    metadata: {labels: {app: crashed-once}}
    spec:
      containers:
      - name: main
        image: "app:2"
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["true"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: crashed-once}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: crashed-once, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # crashing.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: crashing, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: crashing}}
  template:
    metadata: {labels: {app: crashing}}
    spec:
      containers:
      - name: main
        image: "app:bad"
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["false"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: crashing}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: crashing, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # first-install.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: first-install, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: first-install}}
  template:
    metadata: {labels: {app: first-install}}
    spec:
      containers:
      - name: main
        image: "app:1"
        readinessProbe: {exec: {command: ["false"]}, periodSeconds: 60}
--- # held-data.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: held-data, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: held-data}}
  template:
    metadata: {labels: {app: held-data}}
    spec:
      containers:
      - name: main
        image: "app:migrates"
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["false"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: held-data}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: held-data, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # held-on-failure.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: held-on-failure, namespace: shop, annotations: {nodelet.dev/on-failure: Hold}}
spec:
  progressDeadlineSeconds: 60
  strategy: {type: Recreate}
  selector: {matchLabels: {app: held-on-failure}}
  template:
    metadata: {labels: {app: held-on-failure}}
    spec:
      containers:
      - name: main
        image: "app:2"
        readinessProbe: {exec: {command: ["false"]}, periodSeconds: 60}
--- # held-surge.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: held-surge, namespace: shop}
spec:
  progressDeadlineSeconds: 60
  selector: {matchLabels: {app: held-surge}}
  template:
    metadata: {labels: {app: held-surge}}
    spec:
      containers:
      - name: main
        image: "app:2"
        readinessProbe: {exec: {command: ["false"]}, periodSeconds: 60}
--- # hooked.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: hooked, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: hooked}}
  template:
    metadata: {labels: {app: hooked}}
    spec:
      containers:
      - name: main
        image: "app:2"
        readinessProbe: {exec: {command: ["false"]}, periodSeconds: 60}
---
apiVersion: batch/v1
kind: Job
metadata: {name: hooked-pre, namespace: shop, annotations: {helm.sh/hook: pre-upgrade}}
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      containers: [{name: main, image: "task:2"}]
--- # just-started.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: just-started, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: just-started}}
  template:
    metadata: {labels: {app: just-started}}
    spec:
      containers:
      - name: main
        image: "app:2"
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["false"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: just-started}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: just-started, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # on-delete.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: on-delete, namespace: shop}
spec:
  updateStrategy: {type: OnDelete}
  selector: {matchLabels: {app: on-delete}}
  template:
    metadata: {labels: {app: on-delete}}
    spec:
      containers:
      - name: main
        image: "app:2"
        volumeMounts: [{name: data, mountPath: /data}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: on-delete}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: on-delete, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # post-hooked.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: post-hooked, namespace: shop}
spec:
  selector: {matchLabels: {app: post-hooked}}
  template:
    metadata: {labels: {app: post-hooked}}
    spec:
      containers:
      - name: main
        image: "app:2"
        readinessProbe: {exec: {command: ["true"]}, periodSeconds: 60}
---
apiVersion: batch/v1
kind: Job
metadata: {name: post-hooked-post, namespace: shop, annotations: {helm.sh/hook: post-upgrade}}
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      containers: [{name: main, image: "task:2"}]
--- # postponed.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: postponed, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: postponed}}
  template:
    metadata: {labels: {app: postponed}}
    spec:
      containers:
      - name: main
        image: "app:1"
        envFrom: [{configMapRef: {name: postponed}}]
--- # repair-ending.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: repair-ending, namespace: shop}
spec:
  progressDeadlineSeconds: 60
  strategy: {type: Recreate}
  selector: {matchLabels: {app: repair-ending}}
  template:
    metadata: {labels: {app: repair-ending}}
    spec:
      containers:
      - name: main
        image: "app:1"
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["false"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: repair-ending}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: repair-ending, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # repair-held.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: repair-held, namespace: shop}
spec:
  progressDeadlineSeconds: 60
  strategy: {type: Recreate}
  selector: {matchLabels: {app: repair-held}}
  template:
    metadata: {labels: {app: repair-held}}
    spec:
      containers:
      - name: main
        image: "app:1"
        command: [sleep, "86400"]
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["false"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: repair-held}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: repair-held, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # repair-prints.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: repair-prints, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: repair-prints}}
  template:
    metadata: {labels: {app: repair-prints}}
    spec:
      containers:
      - name: main
        image: "app:1"
        command: [sh, -c, "echo maintenance; sleep 86400"]
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["false"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: repair-prints}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: repair-prints, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # repair.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: repair, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: repair}}
  template:
    metadata: {labels: {app: repair}}
    spec:
      containers:
      - name: main
        image: "app:1"
        command: [sleep, "86400"]
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["false"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: repair}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: repair, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # restored.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: restored, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: restored}}
  template:
    metadata: {labels: {app: restored}}
    spec:
      containers:
      - name: main
        image: "app:bad"
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["true"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: restored}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: restored, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # retry-due.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: retry-due, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: retry-due}}
  template:
    metadata: {labels: {app: retry-due}}
    spec:
      containers:
      - name: main
        image: "app:bad"
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["true"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: retry-due}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: retry-due, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # retry.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: retry, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: retry}}
  template:
    metadata: {labels: {app: retry}}
    spec:
      containers:
      - name: main
        image: "app:flaky"
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["true"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: retry}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: retry, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # settled.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: settled, namespace: shop}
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
--- # trial.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: trial, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: trial}}
  template:
    metadata: {labels: {app: trial}}
    spec:
      containers:
      - name: main
        image: "app:2"
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["true"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: trial}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: trial, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # unready.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: unready, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: unready}}
  template:
    metadata: {labels: {app: unready}}
    spec:
      containers:
      - name: main
        image: "app:2"
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["false"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: unready}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: unready, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # with-side.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: with-side, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: with-side}}
  template:
    metadata: {labels: {app: with-side}}
    spec:
      containers:
      - name: main
        image: "app:1"
        volumeMounts: [{name: data, mountPath: /data}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: with-side}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: with-side, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: apps.kruise.io/v1alpha1
kind: SidecarSet
metadata: {name: side}
spec:
  selector: {matchLabels: {app: with-side}}
  containers: [{name: side, image: "side:2", volumeMounts: [{name: data, mountPath: /data}]}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: with-side}}]
