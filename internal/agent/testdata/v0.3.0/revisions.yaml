--- # both-crash.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: both-crash, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: both-crash}}
  template:
    metadata: {labels: {app: both-crash}}
    spec:
      containers:
      - name: main
        image: "app:2"
--- # crashed-twice.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: crashed-twice, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: crashed-twice}}
  template:
    metadata: {labels: {app: crashed-twice}}
    spec:
      containers:
      - name: main
        image: "app:2"
--- # held-annotated.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: held-annotated, namespace: shop, annotations: {nodelet.dev/rollback-volume: data}}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: held-annotated}}
  template:
    metadata: {labels: {app: held-annotated}}
    spec:
      containers:
      - name: main
        image: "app:migrates"
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["true"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: held-annotated}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: held-annotated, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # held.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: held, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: held}}
  template:
    metadata: {labels: {app: held}}
    spec:
      containers:
      - name: main
        image: "app:migrates"
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["true"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: held}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: held, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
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
--- # recovering.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: recovering, namespace: shop, annotations: {nodelet.dev/on-failure: Hold}}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: recovering}}
  template:
    metadata: {labels: {app: recovering}}
    spec:
      containers:
      - name: main
        image: "app:2"
--- # repair-ended.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: repair-ended, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: repair-ended}}
  template:
    metadata: {labels: {app: repair-ended}}
    spec:
      containers:
      - name: main
        image: "server:1"
        volumeMounts: [{name: data, mountPath: /data}]
        command: [sleep, "86400"]
      volumes: [{name: data, persistentVolumeClaim: {claimName: repair-ended}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: repair-ended, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: v1
kind: Service
metadata: {name: repair-ended, namespace: shop}
spec: {selector: {app: repair-ended}, ports: [{port: 80}]}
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
        image: "server:1"
        volumeMounts: [{name: data, mountPath: /data}]
        command: [sleep, "86400"]
      volumes: [{name: data, persistentVolumeClaim: {claimName: repair}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: repair, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: v1
kind: Service
metadata: {name: repair, namespace: shop}
spec: {selector: {app: repair}, ports: [{port: 80}]}
--- # restored-annotated.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: restored-annotated, namespace: shop, annotations: {nodelet.dev/rollback-volume: data}}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: restored-annotated}}
  template:
    metadata: {labels: {app: restored-annotated}}
    spec:
      containers:
      - name: main
        image: "app:bad"
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["true"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: restored-annotated}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: restored-annotated, namespace: shop}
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
--- # settled-annotated.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: settled-annotated, namespace: shop, annotations: {nodelet.dev/rollback-volume: data}}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: settled-annotated}}
  template:
    metadata: {labels: {app: settled-annotated}}
    spec:
      containers:
      - name: main
        image: "app:2"
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["true"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: settled-annotated}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: settled-annotated, namespace: shop}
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
--- # trial-annotated.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: trial-annotated, namespace: shop, annotations: {nodelet.dev/rollback-volume: data}}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: trial-annotated}}
  template:
    metadata: {labels: {app: trial-annotated}}
    spec:
      containers:
      - name: main
        image: "app:2"
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["true"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: trial-annotated}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: trial-annotated, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # trial-stateful.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: trial-stateful, namespace: shop, annotations: {nodelet.dev/rollback-volume: data}}
spec:
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
  selector: {matchLabels: {app: trial-stateful}}
  template:
    metadata: {labels: {app: trial-stateful}}
    spec:
      containers:
      - name: main
        image: "app:2"
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["true"]}, periodSeconds: 60}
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
--- # unprobed-annotated.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: unprobed-annotated, namespace: shop, annotations: {nodelet.dev/rollback-volume: data}}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: unprobed-annotated}}
  template:
    metadata: {labels: {app: unprobed-annotated}}
    spec:
      containers:
      - name: main
        image: "app:2"
        volumeMounts: [{name: data, mountPath: /data}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: unprobed-annotated}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: unprobed-annotated, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # values.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: values, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: values}}
  template:
    metadata: {labels: {app: values}}
    spec:
      containers:
      - name: main
        image: "app:bad"
        envFrom: [{configMapRef: {name: values}}]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: values, namespace: shop}
data: {COLOR: green}
--- # withdrawn.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: withdrawn, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: withdrawn}}
  template:
    metadata: {labels: {app: withdrawn}}
    spec:
      containers:
      - name: main
        image: "app:1"
