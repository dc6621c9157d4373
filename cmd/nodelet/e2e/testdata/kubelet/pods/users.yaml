- name: modes
  spec:
    volumes: &volumes
    - {name: config-map, configMap: {name: settings}}
    - {name: secret, secret: {secretName: tls, defaultMode: 0400}}
    - name: items
      configMap: {name: settings, defaultMode: 0600, items: [{key: run.sh, path: bin/run.sh, mode: 0755}, {key: app.conf, path: app.conf}]}
    - {name: projected, projected: {defaultMode: 0400, sources: [{secret: {name: tls}}]}}
    - {name: downward, downwardAPI: {items: [{path: name, fieldRef: {fieldPath: metadata.name}}]}}
    - {name: scratch, emptyDir: {}}
    - {name: memory, emptyDir: {medium: Memory}}
    - {name: host, hostPath: {path: OUT/directory}}
    containers: &containers
    - name: files
      volumeMounts:
      - {name: config-map, mountPath: /c}
      - {name: secret, mountPath: /s}
      - {name: items, mountPath: /i}
      - {name: projected, mountPath: /p}
      - {name: downward, mountPath: /d}
      args: [modes /c/app.conf /s/tls.key /i/app.conf /i/bin/run.sh /p/tls.key /d/name; /i/bin/run.sh; show /s/tls.key]
    - name: roots
      volumeMounts:
      - {name: config-map, mountPath: /c}
      - {name: secret, mountPath: /s}
      - {name: items, mountPath: /i}
      args: [modes /c /s /i/bin]
    - name: writable
      volumeMounts:
      - {name: scratch, mountPath: /e}
      - {name: memory, mountPath: /m}
      - {name: host, mountPath: /h}
      - {name: scratch, mountPath: /sub, subPath: sub}
      args: [touch /e/new /m/new; modes /e /e/new /m /m/new /h /sub]
  differences:
    roots:
      result: /c drwxr-xr-x 0:0; /s drwxr-xr-x 0:0; /i/bin drwxr-xr-x 0:0; exit 0
      reason: &readOnly The volume is read-only in any case, and programs such as sshd refuse a world-writable directory.

- name: fs-group
  spec:
    securityContext: {runAsUser: 1000, runAsGroup: 3000, fsGroup: 2000}
    volumes: *volumes
    containers: *containers
  differences:
    roots: {result: "/c drwxr-sr-x 0:2000; /s drwxr-sr-x 0:2000; /i/bin drwxr-sr-x 0:2000; exit 0", reason: *readOnly}

- name: fs-group-of-claims
  spec:
    securityContext: {runAsUser: 1000, fsGroup: 2000, supplementalGroups: [4000]}
    volumes: [{name: local, persistentVolumeClaim: {claimName: local}}, {name: host, persistentVolumeClaim: {claimName: data}}]
    containers:
    - {name: local, volumeMounts: [{name: local, mountPath: /v}], args: [modes /v /v/file; write /v/new]}
    - {name: host-path, volumeMounts: [{name: host, mountPath: /v}], args: [modes /v /v/file; write /v/new]}
    - {name: groups, args: [id]}

- name: users
  spec:
    containers:
    - {name: default, args: ['id; echo $HOME; pwd; umask; status "CapEff|NoNewPrivs|Seccomp"']}
    - {name: unknown-user, securityContext: {runAsUser: 1234}, args: ['id; echo $HOME; status "CapEff|CapBnd"; write /dev/termination-log; modes /etc/hosts']}
    - {name: known-user, securityContext: {runAsUser: 65534}, args: [id]}
    - {name: group-only, securityContext: {runAsGroup: 5}, args: [id]}
    - {name: non-root-with-root-image, securityContext: {runAsNonRoot: true}, args: [id]}
    - {name: read-only-root, securityContext: {readOnlyRootFilesystem: true}, args: [write /x; write /tmp/x; write /dev/shm/x; write /etc/hosts]}
    - {name: no-escalation, securityContext: {allowPrivilegeEscalation: false}, args: [status NoNewPrivs]}
    - name: no-escalation-with-sys-admin
      securityContext: {allowPrivilegeEscalation: false, capabilities: {add: [SYS_ADMIN]}}
      args: ['status "CapEff|NoNewPrivs"']
    - {name: one-capability, securityContext: {capabilities: {drop: [ALL], add: [NET_BIND_SERVICE]}}, args: [status CapEff]}
    - {name: lower-case-capabilities, securityContext: {capabilities: {drop: [all], add: [net_raw]}}, args: [status CapEff]}
    - {name: prefixed-capabilities, securityContext: {capabilities: {drop: [CAP_NET_RAW], add: [CAP_NET_ADMIN]}}, args: [status CapEff]}
    - {name: unknown-capability, securityContext: {capabilities: {drop: [FLY]}}, args: [status CapEff]}
    - {name: seccomp, securityContext: {seccompProfile: {type: RuntimeDefault}}, args: [status Seccomp]}
    - {name: new-working-directory, workingDir: /new/directory, args: [pwd]}
  differences:
    prefixed-capabilities:
      result: "CapEff: 00000000a80415fb; exit 0"
      reason: With the kubelet, containerd silently ignores a name that begins with CAP_. nodelet applies it.
    unknown-capability:
      result: does not start
      reason: With the kubelet, a misspelt name in drop silently leaves the capability in place.
