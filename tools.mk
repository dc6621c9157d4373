# The tools and packages that the checks and tests need. The Makefile includes this file.

# Pinned tools. They are built from their own modules, or installed from conda-forge.
GOLANGCI_VERSION   := v2.16.0
DEADCODE_VERSION   := v0.54.0
GOTESTSUM_VERSION  := v1.13.0
VULNCHECK_VERSION  := v1.11.0
NFPM_VERSION       := v2.49.1
SHELLCHECK_VERSION := 0.10.0
SHELLCHECK_BINARY  := $(TOOLS)/shellcheck-$(SHELLCHECK_VERSION)/bin/shellcheck
ACTIONLINT_VERSION := 1.7.12
ACTIONLINT_BINARY  := $(TOOLS)/actionlint-$(ACTIONLINT_VERSION)/bin/actionlint
# The release of CRI's validation suite that belongs to the CRI API in go.mod.
CRITEST_VERSION    := v1.37.0
CONTAINERD_VERSION := v2.4.4
CONTAINERD_TAGS    := no_btrfs,no_zfs,no_devmapper,no_aufs
CONTAINERD_DIR     := $(BIN)/containerd-$(CONTAINERD_VERSION:v%=%)
# The tags of the shim in containerd's own release. Without no_grpc, every pod's shim would need more memory.
SHIM_TAGS          := urfave_cli_no_docs,no_grpc
SHIM_STAMP         := $(CONTAINERD_DIR)/.shim-$(SHIM_TAGS)
# A control plane that is some versions older than the API that nodelet knows, as many are.
KUBERNETES_VERSION := 1.34.3
ETCD_VERSION       := 3.4.16
OPENKRUISE_VERSION := v1.8.0
# The judge of the NetworkPolicies.
KUBE_ROUTER_VERSION := v2.12.1
KUBE_ROUTER_BINARY  := $(TOOLS)/kube-router-$(KUBE_ROUTER_VERSION)/kube-router
# Debian 12's crun is too old for containerd 2.
CRUN_VERSION       := 1.27
CRUN_BINARY        := $(TOOLS)/crun-$(CRUN_VERSION)/bin/crun
HELM_VERSION       := 4.2.0
CLIENTS            := ntfy=2.21.0 k9s=0.50.18 stern=1.34.0 prometheus=2.34.0
# Debian builds Prometheus without Kubernetes discovery.
APPLICATIONS       := traefik=3.7.1 prometheus=2.34.0
CADDY_VERSION      := 2.11.2
CADDY_BINARY       := $(TOOLS)/caddy-$(CADDY_VERSION)/bin/caddy
COMPOSE_VERSION    := 5.5.1
COMPOSE_BINARY     := $(TOOLS)/compose-$(COMPOSE_VERSION)/bin/docker-compose
# The two sides of the upgrade in docs/databases.md, which names these versions.
POSTGRES_OLD       := 17.10
POSTGRES_NEW       := 18.6
POSTGRES_OLD_DIR   := $(TOOLS)/postgresql-$(POSTGRES_OLD)
POSTGRES_NEW_DIR   := $(TOOLS)/postgresql-$(POSTGRES_NEW)
KUBERNETES_DIR     := $(TOOLS)/kubernetes-$(KUBERNETES_VERSION)
KUBEADM_DIR        := $(TOOLS)/kubeadm-$(KUBERNETES_VERSION)
SUITE_DIR          := $(TOOLS)/conformance
DEVICE_PLUGIN      := k8s.io/kubernetes/test/images/sample-device-plugin

# Debian packages. The tests build images from PostgreSQL, Redis, nginx and HAProxy; liblua and libopentracing are HAProxy's.
# The race detector needs gcc and libc6-dev. make test installs only SMOKE_PACKAGES, which the TestRealSmoke scenarios need.
SMOKE_PACKAGES := containerd runc containernetworking-plugins busybox-static iptables nftables iproute2 redis-tools
PURPOSE       := the tests
PACKAGES      := $(SMOKE_PACKAGES) systemd groff-base \
                 postgresql age python3 curl rsync xz-utils bzip2 zstd bind9-dnsutils musl-tools liblua5.3-0 libopentracing-c-wrapper0 \
                 binutils-x86-64-linux-gnu binutils-aarch64-linux-gnu gcc libc6-dev sqlite3 restic socat
# Installing nginx, HAProxy, the registry or Prometheus would start a server, so their packages are only unpacked.
SERVERS        := nginx haproxy docker-registry
PROMETHEUS_DIR := $(BIN)/prometheus
# Pebble is the ACME server that issues the certificates of the HTTPS guide.
PEBBLE_DIR     := $(BIN)/pebble
# Installing sshd would open this machine to logins.
SSHD_DIR       := $(BIN)/sshd
# Installing podman would enable services and add a CNI network, so only its dependencies are installed.
PODMAN_DIR      := $(BIN)/podman
PODMAN_PACKAGES := conmon golang-github-containers-common libdevmapper1.02.1 libgpgme11 libsubid4
# Installing Docker would start it and change this machine's firewall.
DOCKER_DIR      := $(BIN)/docker
DOCKER_PACKAGES := libdevmapper1.02.1
# Installing firewalld or ufw could filter this machine's traffic, so they are only unpacked too.
FIREWALLS_DIR   := $(BIN)/firewalls
FIREWALLS       := python3-attr python3-pyrsistent python3-jsonschema python3-nftables python3-firewall firewalld ufw
unpack = mkdir -p $(2); cd $(2); apt-get download -q $(1) || { apt-get update -q; apt-get download -q $(1); }; \
	dpkg-deb -x $(1)_*.deb .; rm $(1)_*.deb
# While this file exists, installing PostgreSQL creates no database, and so starts none.
NO_DATABASE   := /etc/postgresql-common/createcluster.d/nodelet-deps.conf

# $(call stamp,TOOL,VERSIONS) is a prerequisite for a tool whose path lacks a version. It is newer than the tool after any change of VERSIONS.
stamp = $(TOOLS)/.versions/$(1)/$(subst $() ,_,$(subst =,-,$(2)))

# The old stamp is removed, so that a return to its version also counts as a change.
$(TOOLS)/.versions/%:
	@rm -rf $(@D); mkdir -p $(@D); touch $@

## Tools

deps: ## install the Debian packages that are missing
	@missing=""; for p in $(PACKAGES); do dpkg-query -W -f='$${Status}' $$p 2>/dev/null | grep -q 'ok installed' || missing="$$missing $$p"; done; \
	if [ -n "$$missing" ]; then echo "==> $(PURPOSE) need Debian packages; installing on this machine:$$missing"; \
		if [[ $$missing == *postgresql* ]]; then trap 'rm -f $(NO_DATABASE)' EXIT; \
			mkdir -p $(dir $(NO_DATABASE)); echo 'create_main_cluster = false' > $(NO_DATABASE); fi; \
		apt-get update -q && DEBIAN_FRONTEND=noninteractive apt-get install -q -y --no-install-recommends $$missing; fi
	@for p in $(SERVERS); do if ! compgen -G "$(BIN)/$$p/usr/*bin/$$p" > /dev/null; then echo "==> unpacking $$p"; \
		$(call unpack,$${p},$(BIN)/$$p); fi; done

$(PROMETHEUS_DIR)/usr/bin/prometheus:
	@echo "==> unpacking Prometheus"; $(call unpack,prometheus,$(PROMETHEUS_DIR))

$(SSHD_DIR)/usr/sbin/sshd:
	@echo "==> unpacking sshd"; $(call unpack,openssh-server,$(SSHD_DIR))

$(PEBBLE_DIR)/usr/bin/pebble:
	@echo "==> unpacking Pebble"; $(call unpack,pebble,$(PEBBLE_DIR))

$(FIREWALLS_DIR)/usr/sbin/ufw:
	@for p in $(FIREWALLS); do echo "==> unpacking $$p"; $(call unpack,$${p},$(FIREWALLS_DIR)); done

$(PODMAN_DIR)/usr/bin/podman:
	@echo "==> unpacking podman"; $(call unpack,podman,$(PODMAN_DIR))

$(DOCKER_DIR)/usr/sbin/dockerd:
	@echo "==> unpacking Docker"; $(call unpack,docker.io,$(DOCKER_DIR))

tools: $(TOOLS)/golangci-lint $(TOOLS)/deadcode $(TOOLS)/gotestsum $(TOOLS)/critest containerd ## build the pinned tools
tools: $(SHELLCHECK_BINARY) $(ACTIONLINT_BINARY)

containerd: $(CONTAINERD_DIR)/ctr $(SHIM_STAMP) ## build the newer of the two containerd versions that the tests use

install-containerd = GOBIN=$(CONTAINERD_DIR) go install -tags $(2) github.com/containerd/containerd/v2/cmd/$(1)@$(CONTAINERD_VERSION)

$(CONTAINERD_DIR)/ctr:
	$(call install-containerd,containerd,$(CONTAINERD_TAGS))
	$(call install-containerd,ctr,$(CONTAINERD_TAGS))

# The name of the stamp has the tags, so that a shim that was built with other tags is replaced.
$(SHIM_STAMP):
	$(call install-containerd,containerd-shim-runc-v2,$(SHIM_TAGS))
	@touch $@

controlplane: $(KUBERNETES_DIR)/bin/etcd ## install the control plane that the tests use

# Each of these programs stands for a directory of packages from conda-forge.
$(KUBERNETES_DIR)/bin/etcd:        CONDA = kubernetes-server=$(KUBERNETES_VERSION) kubernetes-client=$(KUBERNETES_VERSION) etcd=$(ETCD_VERSION)
$(KUBEADM_DIR)/bin/helm:           CONDA = kubernetes-node=$(KUBERNETES_VERSION) kubernetes-helm=$(HELM_VERSION)
$(TOOLS)/clients/bin/ntfy:         CONDA = $(CLIENTS)
$(TOOLS)/applications/bin/traefik: CONDA = $(APPLICATIONS)
$(CADDY_BINARY):                   CONDA = caddy=$(CADDY_VERSION)
$(COMPOSE_BINARY):                 CONDA = docker-compose=$(COMPOSE_VERSION)
$(POSTGRES_OLD_DIR)/bin/postgres:  CONDA = postgresql=$(POSTGRES_OLD)
$(POSTGRES_NEW_DIR)/bin/postgres:  CONDA = postgresql=$(POSTGRES_NEW)
$(CRUN_BINARY):                    CONDA = crun=$(CRUN_VERSION)
$(SHELLCHECK_BINARY):              CONDA = shellcheck=$(SHELLCHECK_VERSION)
$(ACTIONLINT_BINARY):              CONDA = actionlint=$(ACTIONLINT_VERSION)

$(KUBERNETES_DIR)/bin/etcd:        $(call stamp,controlplane,$(KUBERNETES_VERSION) $(ETCD_VERSION))
$(KUBEADM_DIR)/bin/helm:           $(call stamp,helm,$(HELM_VERSION))
$(TOOLS)/clients/bin/ntfy:         $(call stamp,clients,$(CLIENTS))
$(TOOLS)/applications/bin/traefik: $(call stamp,applications,$(APPLICATIONS))

# The tests take the newest control plane that they find, so no other version may remain.
STALE :=
$(KUBERNETES_DIR)/bin/etcd: STALE = $(TOOLS)/kubernetes-*

# An installed file has the time of its package, which is older than the stamp.
$(KUBERNETES_DIR)/bin/etcd $(KUBEADM_DIR)/bin/helm $(TOOLS)/clients/bin/ntfy $(TOOLS)/applications/bin/traefik \
$(POSTGRES_OLD_DIR)/bin/postgres $(POSTGRES_NEW_DIR)/bin/postgres \
$(CADDY_BINARY) $(COMPOSE_BINARY) $(CRUN_BINARY) $(SHELLCHECK_BINARY) $(ACTIONLINT_BINARY):
	@command -v micromamba > /dev/null || { echo "install micromamba, or copy the programs of these packages into $(@D): $(CONDA)"; exit 1; }
	rm -rf $(@D:/bin=) $(STALE)
	micromamba create -q -y -p $(@D:/bin=) -c conda-forge $(CONDA)
	@touch -c $@

# $(call download,MODULE@VERSION) is the module's directory.
download = "$$(go -C / mod download -json $(1) | sed -n 's/.*"Dir": "\(.*\)".*/\1/p')"

# The suite is a test binary, which `go install` cannot build.
$(TOOLS)/critest: $(call stamp,critest,$(CRITEST_VERSION))
	GOWORK=off go -C $(call download,sigs.k8s.io/cri-tools@$(CRITEST_VERSION)) test -c -vet=off -o $@ ./cmd/critest

# `go install` builds no module that has replace lines, so it is built in a copy.
$(TOOLS)/openkruise/manager: $(call stamp,openkruise,$(OPENKRUISE_VERSION))
	@echo "==> building OpenKruise $(OPENKRUISE_VERSION): it takes some minutes"; rm -rf $(@D); mkdir -p $(TOOLS)
	cp -r --no-preserve=mode $(call download,github.com/openkruise/kruise@$(OPENKRUISE_VERSION)) $(@D)
	cd $(@D) && GOWORK=off go build -mod=mod -o manager .

$(KUBE_ROUTER_BINARY):
	GOBIN=$(@D) go install github.com/cloudnativelabs/kube-router/v2/cmd/kube-router@$(KUBE_ROUTER_VERSION)

$(TOOLS)/golangci-lint: $(call stamp,golangci-lint,$(GOLANGCI_VERSION))
	GOBIN=$(TOOLS) go install github.com/golangci/golangci-lint/v2/cmd/golangci-lint@$(GOLANGCI_VERSION)

$(TOOLS)/deadcode: $(call stamp,deadcode,$(DEADCODE_VERSION))
	GOBIN=$(TOOLS) go install golang.org/x/tools/cmd/deadcode@$(DEADCODE_VERSION)

$(TOOLS)/govulncheck: $(call stamp,govulncheck,$(VULNCHECK_VERSION))
	GOBIN=$(TOOLS) go install golang.org/x/vuln/cmd/govulncheck@$(VULNCHECK_VERSION)

$(TOOLS)/gotestsum: $(call stamp,gotestsum,$(GOTESTSUM_VERSION))
	GOBIN=$(TOOLS) go install gotest.tools/gotestsum@$(GOTESTSUM_VERSION)

$(TOOLS)/nfpm: $(call stamp,nfpm,$(NFPM_VERSION))
	GOBIN=$(TOOLS) go install github.com/goreleaser/nfpm/v2/cmd/nfpm@$(NFPM_VERSION)

.PHONY: deps tools containerd controlplane
