- name: maxUnavailable
  steps:
  - spec: {updateStrategy: {rollingUpdate: {maxUnavailable: 10%}}}
    kubernetes: "[v1] started=1 available=0 pods=1"
  - version: v2
    kubernetes: "[v2] started=1 available=0 pods=1"
  - version: bad
    kubernetes: "[bad:unready] started=1 available=0 pods=1"
  - version: v2
    kubernetes: "[v2] started=1 available=0 pods=1"

- name: maxSurge
  steps:
  - spec: {updateStrategy: {rollingUpdate: {maxSurge: 10%, maxUnavailable: 0}}}
    kubernetes: "[v1] started=1 available=0 pods=1"
  - version: v2
    kubernetes: "[v2] started=1 available=1 pods=2 overlap"
    nodelet:    "[v2] started=2 available=1 pods=2 overlap"
    documentedField: maxSurge
  - version: bad
    kubernetes: "[bad:unready v2] started=1 available=1 pods=2 overlap"
  - version: v2
    kubernetes: "[v2] started=0 available=1 pods=2"

- name: minReadySeconds
  steps:
  - spec: {minReadySeconds: 5, updateStrategy: {rollingUpdate: {maxSurge: 1, maxUnavailable: 0}}}
    kubernetes: "[v1] started=1 available=0 pods=1"
  - version: v2
    kubernetes: "[v2] started=1 available=1 pods=2 overlap"
    nodelet:    "[v2] started=2 available=1 pods=2 overlap"
    documentedField: maxSurge

- name: OnDelete
  steps:
  - spec: {updateStrategy: {type: OnDelete}}
    kubernetes: "[v1] started=1 available=0 pods=1"
  - version: v2
    kubernetes: "[v1] started=0 available=1 pods=1"
  - delete: true
    kubernetes: "[v2] started=1 available=0 pods=1"
  - version: bad
    kubernetes: "[v2] started=0 available=1 pods=1"
  - delete: true
    kubernetes: "[bad:unready] started=1 available=0 pods=1"

- name: host port
  hostPort: 18083
  steps:
  - spec: {updateStrategy: {rollingUpdate: {maxSurge: 1, maxUnavailable: 0}}}
    kubernetes: "[v1] started=1 available=0 pods=1"
  - version: v2
    kubernetes: "[v1 v2:unready] started=0 available=1 pods=1"
    nodelet:    "[v2] started=1 available=0 pods=1"
    documentedField: maxSurge
