- name: OrderedReady
  steps:
  - spec: {replicas: 3}
    kubernetes: "[0=v1 1=v1 2=v1] started=3 available=0 pods=3 order=0,1,2"
  - version: v2
    kubernetes: "[0=v2 1=v2 2=v2] started=3 available=2 pods=3 overlap order=2,1,0"
  - version: bad
    kubernetes: "[0=v2 1=v2 2=bad:unready] started=1 available=2 pods=3 overlap order=2"
  - version: v2
    kubernetes: "[0=v2 1=v2 2=bad:unready] started=0 available=2 pods=3"
    nodelet:    "[0=v2 1=v2 2=v2] started=1 available=2 pods=3 order=2"
    documentedField: updateStrategy

- name: Parallel
  steps:
  - spec: {replicas: 3, podManagementPolicy: Parallel}
    kubernetes: "[0=v1 1=v1 2=v1] started=3 available=0 pods=3 order=0+1+2"
  - version: v2
    kubernetes: "[0=v2 1=v2 2=v2] started=3 available=2 pods=3 overlap order=2,1,0"
  - version: bad
    kubernetes: "[0=v2 1=v2 2=bad:unready] started=1 available=2 pods=3 overlap order=2"
  - version: v2
    kubernetes: "[0=v2 1=v2 2=bad:unready] started=0 available=2 pods=3"
    nodelet:    "[0=v2 1=v2 2=v2] started=1 available=2 pods=3 order=2"
    documentedField: updateStrategy

- name: scale in order
  steps:
  - spec: {replicas: 1}
    kubernetes: "[0=v1] started=1 available=0 pods=1 order=0"
  - spec: {replicas: 3}
    kubernetes: "[0=v1 1=v1 2=v1] started=2 available=1 pods=3 order=1,2"
  - spec: {replicas: 0}
    kubernetes: "[] started=0 available=0 pods=3 order=2,1,0"

- name: scale in parallel
  steps:
  - spec: {replicas: 1, podManagementPolicy: Parallel}
    kubernetes: "[0=v1] started=1 available=0 pods=1 order=0"
  - spec: {replicas: 3}
    kubernetes: "[0=v1 1=v1 2=v1] started=2 available=1 pods=3 order=1+2"
  - spec: {replicas: 0}
    kubernetes: "[] started=0 available=0 pods=3 order=0+1+2"

- name: first version crashes
  steps:
  - spec: {replicas: 2}
    version: bad
    kubernetes: "[0=bad:unready] started=1 available=0 pods=1 order=0"

- name: scale while stuck
  steps:
  - spec: {replicas: 2}
    kubernetes: "[0=v1 1=v1] started=2 available=0 pods=2 order=0,1"
  - version: bad
    kubernetes: "[0=v1 1=bad:unready] started=1 available=1 pods=2 overlap order=1"
  - spec: {replicas: 3}
    kubernetes: "[0=v1 1=bad:unready] started=0 available=1 pods=2"

- name: delete while stuck
  steps:
  - spec: {replicas: 2}
    kubernetes: "[0=v1 1=v1] started=2 available=0 pods=2 order=0,1"
  - version: bad
    kubernetes: "[0=v1 1=bad:unready] started=1 available=1 pods=2 overlap order=1"
  - delete: true
    kubernetes: "[0=bad:unready 1=bad:unready] started=1 available=0 pods=2 order=0"
    nodelet:    "[0=v1 1=bad:unready] started=1 available=0 pods=2 order=0"
    documentedField: updateStrategy

- name: scale up and update
  steps:
  - spec: {replicas: 2}
    kubernetes: "[0=v1 1=v1] started=2 available=0 pods=2 order=0,1"
  - spec: {replicas: 3}
    version: v2
    kubernetes: "[0=v2 1=v2 2=v2] started=3 available=2 pods=3 overlap order=2,1,0"

- name: scale down and update
  steps:
  - spec: {replicas: 3}
    kubernetes: "[0=v1 1=v1 2=v1] started=3 available=0 pods=3 order=0,1,2"
  - spec: {replicas: 2}
    version: v2
    kubernetes: "[0=v2 1=v2] started=2 available=1 pods=3 overlap order=2,1,0"

- name: partition
  steps:
  - spec: {replicas: 3, updateStrategy: {rollingUpdate: {partition: 2}}}
    kubernetes: "[0=v1 1=v1 2=v1] started=3 available=0 pods=3 order=0,1,2"
  - version: v2
    kubernetes: "[0=v1 1=v1 2=v2] started=1 available=2 pods=3 overlap order=2"
  - delete: true
    kubernetes: "[0=v1 1=v1 2=v2] started=1 available=2 pods=3 overlap order=0"
  - spec: {updateStrategy: {rollingUpdate: {partition: 0}}}
    kubernetes: "[0=v2 1=v2 2=v2] started=2 available=2 pods=3 overlap order=1,0"

- name: partition with a crashing version
  steps:
  - spec: {replicas: 3, updateStrategy: {rollingUpdate: {partition: 1}}}
    kubernetes: "[0=v1 1=v1 2=v1] started=3 available=0 pods=3 order=0,1,2"
  - version: bad
    kubernetes: "[0=v1 1=v1 2=bad:unready] started=1 available=2 pods=3 overlap order=2"

- name: scale below the partition
  steps:
  - spec: {replicas: 1, updateStrategy: {rollingUpdate: {partition: 2}}}
    kubernetes: "[0=v1] started=1 available=0 pods=1 order=0"
  - version: v2
    kubernetes: "[0=v1] started=0 available=1 pods=1"
  - spec: {replicas: 3}
    kubernetes: "[0=v1 1=v1 2=v2] started=2 available=1 pods=3 overlap order=1,2"

- name: maxUnavailable
  steps:
  - spec: {replicas: 3, podManagementPolicy: Parallel, updateStrategy: {rollingUpdate: {maxUnavailable: 2}}}
    kubernetes: "[0=v1 1=v1 2=v1] started=3 available=0 pods=3 order=0+1+2"
  - version: v2
    kubernetes: "[0=v2 1=v2 2=v2] started=3 available=1 pods=3 overlap order=1+2,0"
  - version: bad
    kubernetes: "[0=v2 1=bad:unready 2=bad:unready] started=2 available=1 pods=3 overlap order=1+2"

- name: maxUnavailable in order
  steps:
  - spec: {replicas: 3, updateStrategy: {rollingUpdate: {maxUnavailable: 2}}}
    kubernetes: "[0=v1 1=v1 2=v1] started=3 available=0 pods=3 order=0,1,2"
  - version: v2
    kubernetes: "[0=v2 1=v2 2=v2] started=3 available=1 pods=3 overlap order=1+2,0"
  - version: bad
    kubernetes: "[0=v2 1=bad:unready] started=1 available=1 pods=3 overlap order=1+2"
    nodelet:    "[0=v2 1=bad:unready 2=bad:unready] started=2 available=1 pods=3 overlap order=1+2"
    documentedField: maxUnavailable

- name: maxUnavailable rounds down
  steps:
  - spec: {replicas: 3, podManagementPolicy: Parallel, updateStrategy: {rollingUpdate: {maxUnavailable: 50%}}}
    kubernetes: "[0=v1 1=v1 2=v1] started=3 available=0 pods=3 order=0+1+2"
  - version: v2
    kubernetes: "[0=v2 1=v2 2=v2] started=3 available=2 pods=3 overlap order=2,1,0"

- name: OnDelete
  steps:
  - spec: {replicas: 2, updateStrategy: {type: OnDelete}}
    kubernetes: "[0=v1 1=v1] started=2 available=0 pods=2 order=0,1"
  - version: v2
    kubernetes: "[0=v1 1=v1] started=0 available=2 pods=2"
  - delete: true
    kubernetes: "[0=v2 1=v1] started=1 available=1 pods=2 overlap order=0"
  - spec: {replicas: 3}
    kubernetes: "[0=v2 1=v1 2=v2] started=1 available=2 pods=3 overlap order=2"
  - version: bad
    kubernetes: "[0=v2 1=v1 2=v2] started=0 available=3 pods=3"
  - delete: true
    kubernetes: "[0=bad:unready 1=v1 2=v2] started=1 available=2 pods=3 overlap order=0"

- name: minReadySeconds
  steps:
  - spec: {replicas: 2, minReadySeconds: 5}
    kubernetes: "[0=v1 1=v1] started=2 available=0 pods=2 order=0,1"
  - version: v2
    kubernetes: "[0=v2 1=v2] started=2 available=1 pods=2 overlap order=1,0"
  - version: bad
    kubernetes: "[0=v2 1=bad:unready] started=1 available=1 pods=2 overlap order=1"

- name: ordinals
  steps:
  - spec: {replicas: 2, ordinals: {start: 3}}
    kubernetes: "[3=v1 4=v1] started=2 available=0 pods=2 order=3,4"
  - version: v2
    kubernetes: "[3=v2 4=v2] started=2 available=1 pods=2 overlap order=4,3"
  - spec: {ordinals: {start: 4}}
    kubernetes: "[4=v2 5=v2] started=1 available=2 pods=3 order=5,3"

- name: ordinals and partition
  steps:
  - spec: {replicas: 3, ordinals: {start: 1}, updateStrategy: {rollingUpdate: {partition: 2}}}
    kubernetes: "[1=v1 2=v1 3=v1] started=3 available=0 pods=3 order=1,2,3"
  - version: v2
    kubernetes: "[1=v1 2=v1 3=v2] started=1 available=2 pods=3 overlap order=3"

- name: immutable field
  steps:
  - version: v1
    kubernetes: "[0=v1] started=1 available=0 pods=1 order=0"
  - spec: {podManagementPolicy: Parallel}
    kubernetes: "[0=v1] started=0 available=1 pods=1 Rejected"
    nodelet:    "[0=v1] started=0 available=1 pods=1"
    documentedField: podManagementPolicy

- name: rollback
  rollsBack: true
  steps:
  - spec: {replicas: 2}
    kubernetes: "[0=v1 1=v1] started=2 available=0 pods=2 order=0,1"
  - version: bad
    kubernetes: "[0=v1 1=bad:unready] started=1 available=1 pods=2 overlap order=1"
    nodelet:    "[0=v1 1=v1] started=2 available=1 pods=2 overlap order=1 RolledBack"
    documentedField: updateStrategy
