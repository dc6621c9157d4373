--- # checking.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: checking, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: checking}}
  template:
    metadata: {labels: {app: checking}}
    spec:
      containers:
      - name: main
        image: "app:bad"
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["true"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: checking}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: checking, namespace: shop}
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
        readinessProbe: {exec: {command: ["true"]}, periodSeconds: 60}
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
  progressDeadlineSeconds: 60
  strategy: {type: Recreate}
  selector: {matchLabels: {app: first-install}}
  template:
    metadata: {labels: {app: first-install}}
    spec:
      containers:
      - name: main
        image: "app:1"
        readinessProbe: {exec: {command: ["false"]}, periodSeconds: 60}
--- # held-connection.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: held-connection, namespace: shop}
spec:
  progressDeadlineSeconds: 60
  strategy: {type: Recreate}
  selector: {matchLabels: {app: held-connection}}
  template:
    metadata: {labels: {app: held-connection}}
    spec:
      containers:
      - name: main
        image: "app:2"
        readinessProbe: {exec: {command: ["false"]}, periodSeconds: 60}
--- # held-file.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: held-file, namespace: shop}
spec:
  progressDeadlineSeconds: 60
  strategy: {type: Recreate}
  selector: {matchLabels: {app: held-file}}
  template:
    metadata: {labels: {app: held-file}}
    spec:
      containers:
      - name: main
        image: "app:2"
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["false"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: held-file}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: held-file, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # held-hook.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: held-hook, namespace: shop}
spec:
  progressDeadlineSeconds: 60
  strategy: {type: Recreate}
  selector: {matchLabels: {app: held-hook}}
  template:
    metadata: {labels: {app: held-hook}}
    spec:
      containers:
      - name: main
        image: "app:2"
        readinessProbe: {exec: {command: ["false"]}, periodSeconds: 60}
---
apiVersion: batch/v1
kind: Job
metadata: {name: held-hook-pre, namespace: shop, annotations: {helm.sh/hook: pre-upgrade}}
spec:
  backoffLimit: 0
  template:
    metadata: {labels: {app: held-hook-pre}}
    spec:
      restartPolicy: Never
      containers: [{name: main, image: "task:2"}]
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
--- # held-repair.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: held-repair, namespace: shop}
spec:
  progressDeadlineSeconds: 60
  strategy: {type: Recreate}
  selector: {matchLabels: {app: held-repair}}
  template:
    metadata: {labels: {app: held-repair}}
    spec:
      containers:
      - name: main
        image: "app:1"
        command: [sleep, "86400"]
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["false"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: held-repair}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: held-repair, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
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
--- # held-withdrawn.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: held-withdrawn, namespace: shop}
spec:
  progressDeadlineSeconds: 60
  strategy: {type: Recreate}
  selector: {matchLabels: {app: held-withdrawn}}
  template:
    metadata: {labels: {app: held-withdrawn}}
    spec:
      containers:
      - name: main
        image: "app:1"
        readinessProbe: {exec: {command: [test, -e, /ready]}, periodSeconds: 30}
--- # image-volume-trial.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: image-volume-trial, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: image-volume-trial}}
  template:
    metadata: {labels: {app: image-volume-trial}}
    spec:
      containers:
      - name: main
        image: "app:1"
        volumeMounts: [{name: data, mountPath: /data}, {name: code, mountPath: /code}]
        readinessProbe: {exec: {command: ["true"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: image-volume-trial}}, {name: code, image: {reference: "code:2"}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: image-volume-trial, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # image-volume.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: image-volume, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: image-volume}}
  template:
    metadata: {labels: {app: image-volume}}
    spec:
      containers:
      - name: main
        image: "app:1"
        volumeMounts: [{name: data, mountPath: /data}, {name: code, mountPath: /code}]
        readinessProbe: {exec: {command: ["true"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: image-volume}}, {name: code, image: {reference: "code:1"}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: image-volume, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # init-copy-trial.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: init-copy-trial, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: init-copy-trial}}
  template:
    metadata: {labels: {app: init-copy-trial}}
    spec:
      initContainers: [{name: copy, image: "task:2", volumeMounts: [{name: code, mountPath: /code}]}]
      containers:
      - name: main
        image: "app:1"
        volumeMounts: [{name: data, mountPath: /data}, {name: code, mountPath: /code}]
        readinessProbe: {exec: {command: ["true"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: init-copy-trial}}, {name: code, emptyDir: {}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: init-copy-trial, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # init-copy.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: init-copy, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: init-copy}}
  template:
    metadata: {labels: {app: init-copy}}
    spec:
      initContainers: [{name: copy, image: "task:1", volumeMounts: [{name: code, mountPath: /code}]}]
      containers:
      - name: main
        image: "app:1"
        volumeMounts: [{name: data, mountPath: /data}, {name: code, mountPath: /code}]
        readinessProbe: {exec: {command: ["true"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: init-copy}}, {name: code, emptyDir: {}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: init-copy, namespace: shop}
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
--- # reverted.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: reverted, namespace: shop}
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
--- # stopped-trial.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: stopped-trial, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: stopped-trial}}
  template:
    metadata: {labels: {app: stopped-trial}}
    spec:
      containers:
      - name: main
        image: "app:2"
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["true"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: stopped-trial}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: stopped-trial, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # stopped.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: stopped, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: stopped}}
  template:
    metadata: {labels: {app: stopped}}
    spec:
      containers:
      - name: main
        image: "app:1"
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["true"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: stopped}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: stopped, namespace: shop}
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
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["true"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: withdrawn}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: withdrawn, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
