--- # held-side.yaml
apiVersion: apps.kruise.io/v1alpha1
kind: SidecarSet
metadata: {name: held-side, annotations: {nodelet.dev/on-failure: Hold}}
spec: {selector: {matchLabels: {app: held-side}}, containers: [{name: side, image: "side:bad"}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: held-side, namespace: shop}
spec:
  selector: {matchLabels: {app: held-side}}
  template:
    metadata: {labels: {app: held-side}}
    spec: {containers: [{name: main, image: "app:1"}]}
--- # held-stateful.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: held-stateful, namespace: shop}
spec:
  volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}}]
  selector: {matchLabels: {app: held-stateful}}
  template:
    metadata: {labels: {app: held-stateful}}
    spec:
      containers:
      - name: main
        image: "app:migrates"
        readinessProbe: {exec: {command: ["false"]}}
        volumeMounts: [{name: data, mountPath: /data}]
--- # held.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: held, namespace: shop, annotations: {nodelet.dev/on-failure: Hold}}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: held}}
  template:
    metadata: {labels: {app: held}}
    spec: {containers: [{name: main, image: "app:bad"}]}
--- # paused.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: paused, namespace: shop}
spec:
  paused: true
  selector: {matchLabels: {app: paused}}
  template:
    metadata: {labels: {app: paused}}
    spec: {containers: [{name: main, image: "app:2"}]}
--- # restored-side.yaml
apiVersion: apps.kruise.io/v1alpha1
kind: SidecarSet
metadata: {name: restored-side}
spec: {selector: {matchLabels: {app: restored-side}}, containers: [{name: side, image: "side:bad"}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: restored-side, namespace: shop}
spec:
  selector: {matchLabels: {app: restored-side}}
  template:
    metadata: {labels: {app: restored-side}}
    spec: {containers: [{name: main, image: "app:1"}]}
--- # restored-stateful.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: restored-stateful, namespace: shop}
spec:
  selector: {matchLabels: {app: restored-stateful}}
  template:
    metadata: {labels: {app: restored-stateful}}
    spec: {containers: [{name: main, image: "app:bad"}]}
--- # restored.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: restored, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: restored}}
  template:
    metadata: {labels: {app: restored}}
    spec: {containers: [{name: main, image: "app:bad"}]}
--- # retry-due.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: retry-due, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: retry-due}}
  template:
    metadata: {labels: {app: retry-due}}
    spec: {containers: [{name: main, image: "app:bad"}]}
--- # retry.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: retry, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: retry}}
  template:
    metadata: {labels: {app: retry}}
    spec: {containers: [{name: main, image: "app:flaky"}]}
--- # settled.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: settled, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: settled}}
  template:
    metadata: {labels: {app: settled}}
    spec: {containers: [{name: main, image: "app:2"}]}
--- # trial-side.yaml
apiVersion: apps.kruise.io/v1alpha1
kind: SidecarSet
metadata: {name: trial-side}
spec: {selector: {matchLabels: {app: trial-side}}, containers: [{name: side, image: "side:2"}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: trial-side, namespace: shop}
spec:
  selector: {matchLabels: {app: trial-side}}
  template:
    metadata: {labels: {app: trial-side}}
    spec: {containers: [{name: main, image: "app:1"}]}
--- # trial-stateful.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: trial-stateful, namespace: shop}
spec:
  selector: {matchLabels: {app: trial-stateful}}
  template:
    metadata: {labels: {app: trial-stateful}}
    spec: {containers: [{name: main, image: "app:2"}]}
--- # trial.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: trial, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: trial}}
  template:
    metadata: {labels: {app: trial}}
    spec: {containers: [{name: main, image: "app:2"}]}
--- # unready.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: unready, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: unready}}
  template:
    metadata: {labels: {app: unready}}
    spec: {containers: [{name: main, image: "app:2", readinessProbe: {exec: {command: ["false"]}}}]}
--- # waiting.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: waiting, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: waiting}}
  template:
    metadata: {labels: {app: waiting}}
    spec:
      containers:
      - name: main
        image: "app:1"
        envFrom: [{configMapRef: {name: removed}}]
