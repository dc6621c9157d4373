name: nodelet-kubelet
arch: all
version: ${PACKAGE_VERSION}
version_schema: none
section: admin
priority: optional
maintainer: The authors of nodelet <maintainers@nodelet.dev>
license: Apache-2.0
description: |
  Use nodelet as the kubelet of a Kubernetes cluster
  Provides /usr/bin/kubelet and kubelet.service, as kubeadm expects them.
provides: [kubelet]
conflicts: [kubelet]
# The package kubelet depends on these. Without it, an autoremove would delete plug-ins that the pod network uses.
recommends: [iptables, kubernetes-cni]
contents:
  - {src: nodelet, dst: /usr/bin/kubelet, type: symlink}
  - {src: cmd/nodelet/packaging/kubelet/kubelet.service, dst: /usr/lib/systemd/system/kubelet.service, file_info: {mode: 0644}}
  - {dst: /etc/nodelet/kubelet.d, type: dir, file_info: {mode: 0755}}
overrides:
  # The exact version, so that an upgrade of the program also restarts kubelet.service.
  deb:
    depends: ["nodelet (= ${PACKAGE_VERSION})"]
    replaces: [kubelet]
    scripts:
      postinstall: cmd/nodelet/packaging/kubelet/deb/postinst
      preremove: cmd/nodelet/packaging/kubelet/deb/prerm
      postremove: cmd/nodelet/packaging/kubelet/deb/postrm
  rpm:
    depends: ["nodelet = ${PACKAGE_VERSION}"]
    scripts:
      postinstall: cmd/nodelet/packaging/kubelet/rpm/post
      preremove: cmd/nodelet/packaging/kubelet/rpm/preun
      postremove: cmd/nodelet/packaging/kubelet/rpm/postun
