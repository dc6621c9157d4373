apiVersion: v1
kind: List
items:
  - <<: &pod {apiVersion: v1, kind: Pod}
    metadata: {name: files}
    spec: &files
      <<: &spec {nodeName: control-plane, terminationGracePeriodSeconds: 1, automountServiceAccountToken: false}
      containers:
        - <<: &main {name: main, image: "nodelet.local/busybox:1", command: [sh, -c, "trap exit TERM; sleep 3600 & wait"]}
          volumeMounts:
            - {name: disk, mountPath: /disk}
            - {name: memory, mountPath: /memory}
            - {name: config, mountPath: /config}
            - {name: secret, mountPath: /secret}
            - {name: downward, mountPath: /downward}
            - {name: projected, mountPath: /projected}
            - {name: host, mountPath: /host, mountPropagation: HostToContainer}
            - {name: disk, mountPath: /sub-dir, subPath: a/b}
            - {name: config, mountPath: /sub-file, subPath: key}
      volumes:
        - {name: disk, emptyDir: {}}
        - {name: memory, emptyDir: {medium: Memory, sizeLimit: 1Mi}}
        - {name: config, configMap: {name: files}}
        - {name: secret, secret: {secretName: files, defaultMode: 0400}}
        - {name: downward, downwardAPI: {items: [{path: pod/name, fieldRef: {fieldPath: metadata.name}}]}}
        - {name: projected, projected: {sources: [{serviceAccountToken: {path: token}}, {configMap: {name: files}}]}}
        - {name: host, hostPath: {path: /mnt/surface/host, type: DirectoryOrCreate}}
  - <<: *pod
    metadata: {name: group}
    spec:
      <<: *files
      securityContext: {runAsUser: 1000, runAsGroup: 1000, fsGroup: 2000, supplementalGroups: [3000]}
  - <<: *pod
    metadata: {name: claims}
    spec:
      <<: *spec
      securityContext: {fsGroup: 2000}
      containers:
        - <<: *main
          volumeDevices: [{name: block, devicePath: /dev/block}]
          volumeMounts:
            - {name: local, mountPath: /local}
            - {name: host, mountPath: /host}
            - {name: nfs, mountPath: /nfs}
            - {name: nfs-inline, mountPath: /nfs-inline}
            - {name: csi, mountPath: /csi}
            - {name: csi, mountPath: /csi-sub, subPath: sub}
            - {name: read-only, mountPath: /read-only}
            - {name: inline, mountPath: /inline}
            - {name: generic, mountPath: /generic}
      volumes:
        - {name: local, persistentVolumeClaim: {claimName: local}}
        - {name: host, persistentVolumeClaim: {claimName: host}}
        - {name: nfs, persistentVolumeClaim: {claimName: nfs}}
        - {name: nfs-inline, nfs: {server: nfs.invalid, path: /mnt/surface/nfs, readOnly: true}}
        - {name: csi, persistentVolumeClaim: {claimName: csi}}
        - {name: read-only, persistentVolumeClaim: {claimName: read-only, readOnly: true}}
        - {name: block, persistentVolumeClaim: {claimName: block}}
        - {name: inline, csi: {driver: test.csi.nodelet.dev, volumeAttributes: {tier: slow}}}
        - name: generic
          ephemeral:
            volumeClaimTemplate:
              spec: {volumeName: pv-generic, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
  - <<: *pod
    metadata: {name: huge}
    spec:
      <<: *spec
      containers:
        - <<: *main
          # A limit of zero selects the page size without needing pages that the host has reserved.
          resources: {limits: {hugepages-2Mi: 0, memory: 64Mi}}
          volumeMounts: [{name: huge, mountPath: /huge}]
      volumes: [{name: huge, emptyDir: {medium: HugePages}}]
  - <<: *pod
    metadata: {name: device, labels: {app: device}, annotations: {kubernetes.io/ingress-bandwidth: 10M}}
    spec:
      <<: *spec
      initContainers:
        - {<<: *main, name: init, command: ["true"]}
        - {<<: *main, name: sidecar, restartPolicy: Always}
      containers:
        - <<: *main
          resources: {limits: {example.com/fake: 1, cpu: 500m, memory: 64Mi}, requests: {cpu: 10m}}
          ports: [{name: http, containerPort: 80, hostPort: 8080}, {containerPort: 53, protocol: UDP}]
          lifecycle: {preStop: {exec: {command: ["true"]}}}
          securityContext: {capabilities: {add: [NET_ADMIN], drop: [ALL]}, seccompProfile: {type: RuntimeDefault}}
  - <<: *pod
    metadata: {name: host}
    spec:
      <<: *spec
      hostNetwork: true
      hostPID: true
      containers: [{<<: *main, ports: [{containerPort: 8081}], securityContext: {privileged: true}}]
