# Package metadata. The contents are the files that `make install` puts under TREE.
name: nodelet
arch: ${ARCH}
version: ${PACKAGE_VERSION}
version_schema: none
section: admin
priority: optional
maintainer: The authors of nodelet <maintainers@nodelet.dev>
license: Apache-2.0
description: |
  Run Kubernetes Pods on one machine, without a control plane
  nodelet keeps the Pods of a manifest directory running through containerd. It
  restarts what ends, updates what changes, and says why a pod waits. If a
  release crashes or never becomes ready, nodelet rolls back to the previous
  version, and can notify you.
contents:
  - {src: "${TREE}/usr", dst: /usr, type: tree, expand: true}
  - {src: "${TREE}/var", dst: /var, type: tree, expand: true}
  - {src: "${TREE}/etc", dst: /etc, type: tree, expand: true}
  - {src: "${TREE}-config.yaml", dst: /etc/nodelet/config.yaml, type: config|noreplace, expand: true}
overrides:
  deb:
    depends: [containerd | containerd.io, containernetworking-plugins, systemd]
    recommends: [nftables]
    scripts:
      postinstall: cmd/nodelet/packaging/deb/postinst
      preremove: cmd/nodelet/packaging/deb/prerm
      postremove: cmd/nodelet/packaging/deb/postrm
  rpm:
    depends: [(containerd or containerd.io), containernetworking-plugins, systemd]
    recommends: [nftables]
    scripts:
      postinstall: cmd/nodelet/packaging/rpm/post
      preremove: cmd/nodelet/packaging/rpm/preun
      postremove: cmd/nodelet/packaging/rpm/postun
