- name: overlays
  spec:
    volumes:
    - {name: inner, configMap: {name: settings}}
    - {name: tls, secret: {secretName: tls}}
    - {name: scratch, emptyDir: {}}
    - {name: on-key, configMap: {name: edited}}
    - {name: same-volume, configMap: {name: edited}}
    - {name: deep, configMap: {name: edited}}
    - {name: three-levels, configMap: {name: edited}}
    - {name: second-level, secret: {secretName: tls}}
    - {name: new-key, configMap: {name: edited}}
    - name: on-directory
      configMap: &items
        name: edited
        items: [{key: version, path: version}, {key: app.conf, path: conf.d/a.conf}, {key: app.conf, path: conf.d/b.conf}]
    - {name: in-directory, configMap: *items}
    - {name: file-in-directory, configMap: *items}
    containers:
    - name: file-on-key
      volumeMounts: [{name: on-key, mountPath: /app}, {name: inner, mountPath: /app/app.conf, subPath: app.conf}]
      args: [show /app/app.conf; await_edit /app/version; show /app/app.conf; list /app]
    - name: neighbour-of-file-on-key
      volumeMounts: [{name: on-key, mountPath: /app}]
      args: [await_edit /app/version; show /app/app.conf]
    - name: file-of-same-volume
      volumeMounts: [{name: same-volume, mountPath: /app}, {name: same-volume, mountPath: /app/app.conf, subPath: version}]
      args: [await_edit /app/version; show /app/app.conf]
    - name: file-in-directory-of-items
      volumeMounts: [{name: file-in-directory, mountPath: /app}, {name: inner, mountPath: /app/conf.d/a.conf, subPath: app.conf}]
      args: [await_edit /app/version; show /app/conf.d/*]
    - name: directory-on-directory-of-items
      volumeMounts: [{name: on-directory, mountPath: /app}, {name: tls, mountPath: /app/conf.d}]
      args: [await_edit /app/version; list /app/conf.d]
    - name: directory-in-directory-of-items
      volumeMounts: [{name: in-directory, mountPath: /app}, {name: tls, mountPath: /app/conf.d/tls}]
      args: [await_edit /app/version; list /app/conf.d; list /app/conf.d/tls]
    - name: directory-on-new-key
      volumeMounts: [{name: new-key, mountPath: /app}, {name: tls, mountPath: /app/only-in-2}]
      args: [await_edit /app/version; list /app/only-in-2]
    - name: deep
      volumeMounts: [{name: tls, mountPath: /app/a/b/tls/}, {name: deep, mountPath: /app/}]
      args: [await_edit /app/version; list /app; modes /app/a /app/a/b; show /app/a/b/tls/tls.key]
    - name: neighbour-of-deep
      volumeMounts: [{name: deep, mountPath: /app}]
      args: [await_edit /app/version; list /app]
    - name: three-levels
      volumeMounts:
      - {name: three-levels, mountPath: /app}
      - {name: second-level, mountPath: /app/tls}
      - {name: scratch, mountPath: /app/tls/cache}
      - {name: inner, mountPath: /app-extra}
      args: [await_edit /app/version; list /app; list /app/tls; write /app/tls/cache/x]
  differences:
    file-on-key:
      result: "/app/app.conf: app; /app/app.conf: app; /app: app.conf only-in-2 version; exit 0"
      reason: &file The kubelet makes every mount point a directory, so a file cannot be mounted there.
    file-of-same-volume: {result: "/app/app.conf: 1; exit 0", reason: *file}
    file-in-directory-of-items: {result: "/app/conf.d/a.conf: app; /app/conf.d/b.conf: outer-2; exit 0", reason: *file}
    directory-in-directory-of-items:
      result: "/app/conf.d: a.conf b.conf tls; /app/conf.d/tls: tls.crt tls.key; exit 0"
      reason: With the kubelet, a mount point hides the other items of its directory.
    neighbour-of-file-on-key:
      result: "/app/app.conf: outer-2; exit 0"
      reason: &shared With the kubelet, the other containers see the mount point, even in place of a key.
    neighbour-of-deep: {result: "/app: app.conf only-in-2 version; exit 0", reason: *shared}

- name: mounts
  spec:
    volumes:
    - {name: settings, configMap: {name: settings}}
    - {name: outer, configMap: {name: settings}}
    - {name: tls, secret: {secretName: tls}}
    - {name: scratch, emptyDir: {}}
    - {name: memory, emptyDir: {medium: Memory, sizeLimit: 8Mi}}
    - {name: optional, configMap: {name: missing, optional: true}}
    - {name: optional-key, secret: {secretName: tls, optional: true, items: [{key: tls.key, path: key}, {key: missing, path: missing}]}}
    - {name: created, hostPath: {path: OUT/created/directory, type: DirectoryOrCreate}}
    - {name: created-file, hostPath: {path: OUT/created-file, type: FileOrCreate}}
    - name: projected
      projected:
        sources:
        - configMap: {name: settings}
        - configMap: {name: variables, items: [{key: COLOR, path: app.conf}]}
        - downwardAPI: {items: [{path: pod/name, fieldRef: {fieldPath: metadata.name}}]}
    containers:
    - name: layout
      volumeMounts: [{name: settings, mountPath: /app}]
      args: ['ls -A /app | sed "s/^\.\.2.*/..TIME/" | xargs; readlink /app/app.conf; od -An -tx1 /app/binary']
    - name: always-read-only
      volumeMounts: [{name: settings, mountPath: /app, readOnly: false}, {name: tls, mountPath: /tls}]
      args: [write /app/x; write /tls/x]
    - name: twice
      volumeMounts: [{name: scratch, mountPath: /a}, {name: scratch, mountPath: /b, readOnly: true}]
      args: [write /a/twice; write /b/x; modes /b/twice]
    - name: relative-path
      volumeMounts: [{name: settings, mountPath: relative/app}]
      args: [show /relative/app/app.conf]
    - name: memory
      volumeMounts: [{name: memory, mountPath: /m}]
      args: ["stat -f -c '%T %b' /m"]
    - name: optional
      volumeMounts: [{name: optional, mountPath: /a}, {name: optional-key, mountPath: /b}]
      args: [list /a; list /b]
    - name: created-host-paths
      volumeMounts: [{name: created, mountPath: /a}, {name: created-file, mountPath: /b}]
      args: [modes /a /b]
    - name: later-source-wins
      volumeMounts: [{name: projected, mountPath: /app}]
      args: [show /app/app.conf /app/pod/name]
    - name: own-hosts-file
      volumeMounts: [{name: settings, mountPath: /etc/hosts, subPath: app.conf}]
      args: [show /etc/hosts]
    - name: inside-read-only-empty-dir
      volumeMounts: [{name: scratch, mountPath: /app, readOnly: true}, {name: tls, mountPath: /app/tls}]
      args: [list /app/tls]
    - name: around-service-account
      volumeMounts: [{name: outer, mountPath: /var/run/secrets}]
      args: [show /var/run/secrets/app.conf]

- name: unmounted-volumes
  spec:
    volumes:
    - {name: config-map, configMap: {name: missing}}
    - {name: secret, secret: {secretName: missing}}
    - {name: key, secret: {secretName: tls, items: [{key: missing, path: missing}]}}
    - {name: projected, projected: {sources: [{secret: {name: missing}}]}}
    - {name: host-path, hostPath: {path: OUT/missing, type: Directory}}
    - {name: claim, persistentVolumeClaim: {claimName: missing}}
    - {name: created, hostPath: {path: OUT/unmounted, type: DirectoryOrCreate}}
    - {name: host, hostPath: {path: OUT}}
    containers:
    - {name: starts, volumeMounts: [{name: host, mountPath: /host}], args: [test -e /host/unmounted && echo created || echo not created]}

- name: missing-config-map
  spec:
    volumes: [{name: v, configMap: {name: missing}}]
    containers:
    - {name: mounts-it, volumeMounts: [{name: v, mountPath: /v}], args: [echo started]}
    - {name: neighbour, args: [echo started]}

- name: missing-item
  spec:
    volumes: [{name: v, secret: {secretName: tls, items: [{key: missing, path: missing}]}}]
    containers: [{name: mounts-it, volumeMounts: [{name: v, mountPath: /v}], args: [echo started]}]

- name: wrong-host-path-type
  spec:
    volumes: [{name: v, hostPath: {path: OUT/file, type: Directory}}]
    containers: [{name: mounts-it, volumeMounts: [{name: v, mountPath: /v}], args: [echo started]}]
