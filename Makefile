# nodelet: build, demonstration and tests. `make help` lists the targets.

SHELL      := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help
MAKEFLAGS  += --no-print-directory

ifneq ($(words $(CURDIR)),1)
$(error make cannot work in a path with spaces: move the checkout)
endif

# Go 1.21 and later download the required toolchain, and then report its version. The demo checks the machine before any download.
GO_REQUIRED := $(shell sed -n 's/^go //p' go.mod)
GO_FOUND     = $(shell go env GOVERSION 2>/dev/null | grep -o '[0-9][0-9.]*' | head -1)
ifneq ($(filter-out help deps demo demo-down demo-hot,$(MAKECMDGOALS)),)
ifneq ($(shell printf '%s\n' $(GO_REQUIRED) '$(GO_FOUND)' | sort -V | head -1),$(GO_REQUIRED))
$(error Go $(GO_REQUIRED) or later must be in PATH$(if $(GO_FOUND), (found $(GO_FOUND))): see https://go.dev/doc/install)
endif
endif

BIN        := $(CURDIR)/bin
TOOLS      := $(BIN)/tools
LOGS       := $(BIN)/test-logs
VERSION    ?= $(shell cmd/nodelet/packaging/version.sh)
GO_LDFLAGS := -s -w

# Each user has a separate demo: root's directory has no suffix, and the others end in the user ID.
DEMO_DIR      ?= /var/tmp/nodelet-demo$(filter-out -0,-$(shell id -u))
DEMO_PROGRAMS := ./cmd/nodelet ./cmd/fakecri ./internal/test/demo

include tools.mk

# Where `make install` puts things, below DESTDIR.
DESTDIR ?=
PREFIX  ?= /usr/local
ETC     := /etc/nodelet
STATE   := /var/lib/nodelet
TREE    := $(BIN)/tree
# With DESTDIR, the package's scripts reload systemd instead.
HAS_SYSTEMD = [ -z "$(DESTDIR)" ] && [ -d /run/systemd/system ]

# Builds, checks, tools and full tests use the same flags, so that each package is compiled once, and once more for -race.
# grpcnotrace drops gRPC's request traces, which need html/template; see `make lean`. The linker discards debug information,
# so the compiler need not generate it.
export GOFLAGS     := $(shell GOTOOLCHAIN=local go env GOFLAGS 2>/dev/null) -trimpath -tags=grpcnotrace -gcflags=all=-dwarf=false
export CGO_ENABLED := 0

# The tests need root, and git refuses to read another user's checkout. Running this Makefile already trusts that checkout.
ifeq ($(shell git rev-parse --git-dir 2>/dev/null),)
export GIT_CONFIG_COUNT   := 1
export GIT_CONFIG_KEY_0   := safe.directory
export GIT_CONFIG_VALUE_0 := $(CURDIR)
endif

# RUN selects tests, steps or stages by a regular expression.
RUN      ?= .
# FULL=1 runs test and test-race without -short, and test-race on more packages and all tests of the agent.
FULL     ?=
FUZZTIME ?= 30s

# The demo and the short tests spend most of their time in the compiler. Without FULL=1, they share a build that inlines only in the
# standard library, which compiles about a quarter faster. The patterns name domains, because the go command does not match `std` to a
# package that only tests import. Flags that differ between two commands would compile everything twice.
# gcstart delays the compiler's first garbage collection, which saves another eighth. The largest package then needs about 1 GB.
ifneq ($(FULL),1)
QUICK_GCFLAGS := -dwarf=false -d=gcstart=2000
demo-build test unit test-integration smoke: GOFLAGS += '-gcflags=all=$(QUICK_GCFLAGS)' \
	$(foreach domain,com dev in io net org,'-gcflags=....$(domain)/...=$(QUICK_GCFLAGS) -l')
endif

# CRUN=1 runs test-real and bench on crun instead of runc.
ifeq ($(CRUN),1)
test-real bench: export TEST_OCI_RUNTIME := $(CRUN_BINARY)
test-real: $(CRUN_BINARY)
endif

## First steps

# The script checks the machine before it calls demo-build.
demo: ## tour a swap, a sidecar, a hot upgrade and a rollback: as root on a private containerd, otherwise simulated
	@internal/test/demo/demo.sh up '$(DEMO_DIR)'

demo-down: ## stop the demo and delete its files
	@internal/test/demo/demo.sh down '$(DEMO_DIR)'

demo-hot: ## upgrade a server 50 times under load, hot and then cold, as root
	@FULL=1 internal/test/demo/demo.sh hot '$(DEMO_DIR)-hot'

# The programs go into the demo's directory, so that sudo make demo leaves no file of root in the checkout.
demo-build:
	@go build -ldflags '$(GO_LDFLAGS) -X main.version=$(VERSION)' -o '$(DEMO_DIR)/bin/' $(DEMO_PROGRAMS)

# The unit tests compute while the others mostly wait, so all run at once, after their common packages are compiled.
test: ## run the short unit and integration tests, or with FULL=1 all of them; as root, also four scenarios on containerd, whose Debian packages it installs
	@$(if $(MAY_ISOLATE),$(MAKE) smoke-deps,echo "==> the scenarios on containerd are skipped: they need root"; [ "$(CI)" != true ])
	go list -export -test $(INTEGRATION) > /dev/null
	@$(MAKE) -j3 unit test-integration $(if $(MAY_ISOLATE),smoke)

build: ## build the programs into bin/
	go build -ldflags '$(GO_LDFLAGS) -X main.version=$(VERSION)' -o $(BIN)/ ./cmd/nodelet ./cmd/fakecri

docs: build ## write the manual pages and the example configuration into bin/docs
	@rm -rf $(BIN)/docs
	$(BIN)/nodelet docs $(BIN)/docs
	go run ./cmd/nodelet/packaging/mkdocs ./internal/apis/config $(BIN)/docs

reference: docs ## rewrite docs/commands.md and docs/settings.md
	cp $(BIN)/docs/commands.md $(BIN)/docs/settings.md docs/

## Installation

# The files below PREFIX, shared by install, uninstall and the packages.
tree: docs
	@rm -rf $(TREE)
	@mkdir -p $(TREE)/lib/systemd/system $(TREE)/share/doc/nodelet $(TREE)/share/bash-completion/completions \
		$(TREE)/share/zsh/site-functions $(TREE)/share/fish/vendor_completions.d
	install -D $(BIN)/nodelet $(TREE)/bin/nodelet
	sed 's|/usr/local/bin/|$(PREFIX)/bin/|' cmd/nodelet/packaging/systemd/nodelet.service > $(TREE)/lib/systemd/system/nodelet.service
	install -D cmd/nodelet/packaging/systemd/nodelet.sysusers $(TREE)/lib/sysusers.d/nodelet.conf
	cp -r $(BIN)/docs/man $(TREE)/share/man
	cp LICENSE $(TREE)/share/doc/nodelet/copyright
	cp -r CHANGELOG.md testdata/examples $(TREE)/share/doc/nodelet
	$(BIN)/nodelet completion bash > $(TREE)/share/bash-completion/completions/nodelet
	$(BIN)/nodelet completion zsh > $(TREE)/share/zsh/site-functions/_nodelet
	$(BIN)/nodelet completion fish > $(TREE)/share/fish/vendor_completions.d/nodelet.fish
	@find $(TREE) -type f -exec chmod 0644 {} +
	@chmod 0755 $(TREE)/bin/nodelet

install: tree ## install the program, its unit, configuration, manual, examples and completions
	cd $(TREE) && find . -type f -printf '%m %P\n' | while read -r mode file; do install -D -m $$mode $$file $(DESTDIR)$(PREFIX)/$$file; done
	install -d -m 0755 $(DESTDIR)$(ETC) $(DESTDIR)$(ETC)/config.d
	install -d -m 0700 $(DESTDIR)$(ETC)/manifests $(DESTDIR)$(STATE)
	[ -e $(DESTDIR)$(ETC)/config.yaml ] || install -m 0640 $(BIN)/docs/config.yaml $(DESTDIR)$(ETC)/config.yaml
	if $(HAS_SYSTEMD); then systemd-sysusers $(PREFIX)/lib/sysusers.d/nodelet.conf; systemctl daemon-reload; fi
	@echo "nodelet is installed. Next: nodelet setup, and systemctl enable --now nodelet"

uninstall: tree ## remove the installed files, except configuration and state
	if $(HAS_SYSTEMD); then systemctl disable --now nodelet.service || true; fi
	if $(HAS_SYSTEMD) && [ -f /etc/systemd/system/nodelet-forward.service ]; then \
		systemctl disable --now nodelet-forward.service || true; rm /etc/systemd/system/nodelet-forward.service; fi # of nodelet setup
	cd $(TREE) && find . -type f -printf '$(DESTDIR)$(PREFIX)/%P\0' | xargs -0 rm -f
	find $(DESTDIR)$(PREFIX)/share/doc/nodelet -type d -empty -delete
	if $(HAS_SYSTEMD); then systemctl daemon-reload; fi
	if [ -z "$(DESTDIR)" ] && command -v nft >/dev/null; then nft delete table ip nodelet 2>/dev/null || true; fi # of Services
	if [ -z "$(DESTDIR)" ] && command -v nft >/dev/null; then nft delete table inet nodelet-policies 2>/dev/null || true; fi # of NetworkPolicies
	if [ -z "$(DESTDIR)" ]; then ip route flush table default proto 110 2>/dev/null || true; fi # and their routes
	@echo "nodelet is removed. Pods keep running. Left in place: $(DESTDIR)$(ETC) and $(DESTDIR)$(STATE)"
	@[ ! -d $(DESTDIR)$(STATE)/claims ] || echo "The data of PersistentVolumeClaims is kept in $(DESTDIR)$(STATE)/claims"

package: $(TOOLS)/nfpm ## build this machine's .deb and .rpm into bin/package
	cmd/nodelet/packaging/packages.sh $(TOOLS)/nfpm $(VERSION) $(BIN)/package $$(go env GOHOSTARCH)

packages: $(TOOLS)/nfpm ## build .deb, .rpm and .tar.gz for amd64 and arm64 into bin/packages
	cmd/nodelet/packaging/packages.sh $(TOOLS)/nfpm $(VERSION) $(BIN)/packages

## Checks

check: lint shellcheck actionlint arch tidy deadcode lean ## check format, lint, scripts, workflows, architecture, go.mod, dead code and binary size

fmt: $(TOOLS)/golangci-lint ## format the code
	$(TOOLS)/golangci-lint fmt ./...

vet: ## run go vet
	go vet ./...

lint: $(TOOLS)/golangci-lint vet ## check format and lint rules
	$(TOOLS)/golangci-lint run ./...

shellcheck: $(SHELLCHECK_BINARY) ## check the shell scripts
	$< --external-sources --source-path=SCRIPTDIR .ci/run .ci/release $$(find cmd/nodelet/packaging internal/test -name '*.sh' -o -path '*/deb/p*')

actionlint: $(ACTIONLINT_BINARY) $(SHELLCHECK_BINARY) ## check the GitHub workflows
	$< -shellcheck $(SHELLCHECK_BINARY)

ARCH = ./internal/test/arch
arch: ## check the import rule and the size limits
	go test -count=1 $(ARCH)

tidy: ## check that go mod tidy would change nothing
	go mod tidy -diff

# Tests count as users only of the public packages and of test code. Shipped code in internal must be reachable from a program.
deadcode: $(TOOLS)/deadcode ## find unreachable code
	@found="$$($< -test ./... && $< -filter '^$(MODULE)/(.*/)?internal/' ./cmd/...)"; if [ -n "$$found" ]; then echo "$$found"; exit 1; fi

vulncheck: $(TOOLS)/govulncheck ## look up the code's dependencies in Go's vulnerability database, which needs a network
	go run ./internal/test/vulncheck $(TOOLS)/govulncheck ./cmd/...

# One reflective method call, as in a template, makes the linker keep every exported method: a fifth of the binary,
# which costs resident memory. The size limit catches the other large mistake, importing the full clientset.
# -gcflags gives the main package its own cache entry. Otherwise go build would replay the dump from the cache.
lean: ## check that the program is under 60 MB, and that the linker can drop unused methods
	@mkdir -p $(BIN)
	@go build -gcflags='-dwarf=false -dwarflocationlists=false' -ldflags '$(GO_LDFLAGS) -dumpdep' -o $(BIN)/lean ./cmd/nodelet 2> $(BIN)/links.txt || { tail $(BIN)/links.txt; exit 1; }
	@size=$$(stat -c %s $(BIN)/lean); rm $(BIN)/lean; [ $$size -lt 60000000 ] || { echo "nodelet has $$size bytes"; exit 1; }
	@if grep -o '^[^ ]* <ReflectMethod> ->' $(BIN)/links.txt; then echo "these keep every method alive"; exit 1; fi

## Tests

MODULE = $(shell go list -m)
# -e keeps a broken package in the list, so that go test reports it.
golist = $(patsubst $(MODULE)/%,./%,$(or $(shell go list -e $(1) ./...),$(error go list found no packages)))
INTEGRATION = ./cmd/nodelet ./cmd/nodelet/e2e
# go test starts packages in this order, so the slow ones come first.
SLOW = ./internal/agent ./internal/test/sim
# The short tests omit the packages of the test tools, which are not shipped. FULL=1 compiles and tests them.
UNIT = $(SLOW) $(filter-out $(SLOW) $(INTEGRATION) $(ARCH) $(if $(SHORT),./internal/test/%),$(call golist))

SHORT = $(if $(filter 1,$(FULL)),,-short)
# The timeout only catches a hang. In CI the slow packages get only the CPU time that the real tests leave, so they end after those
# tests, which take up to 45 minutes. A longer timeout would print no stacks within CI's hour.
TIMEOUT = 50m
# Vetting is left to make check. Shuffling disables Go's result cache, so only CI does it.
GO_TEST = go test -vet=off -timeout $(TIMEOUT) $(if $(filter true,$(CI)),-shuffle=on)
# The real tests run only under this script. They have no network there, so what they build is downloaded first.
ISOLATED    = -exec $(CURDIR)/internal/test/testenv/isolate.sh -count=1
MAY_ISOLATE = $(shell unshare --mount --net true 2>/dev/null && echo yes)

# Fewer collections speed up the compiler and the tests. The targets that measure an agent's memory keep the default.
test test-integration test-race check tools: export GOGC = 400

# Many packages mostly wait, so twice as many run as there are cores.
unit:
	$(GO_TEST) -p $$((2 * $$(nproc))) $(SHORT) $(UNIT)

smoke-deps: PACKAGES := $(SMOKE_PACKAGES)
smoke-deps: SERVERS := nginx
smoke-deps: PURPOSE := the four scenarios on containerd
smoke-deps: deps

smoke:
	TEST_CONTAINERD=debian $(GO_TEST) $(ISOLATED) -parallel 4 -run '^TestRealSmoke' ./cmd/nodelet/e2e

test-integration: ## test the commands and the agent's binary against a fake CRI runtime
	$(GO_TEST) $(SHORT) $(INTEGRATION)

# Pure packages start no goroutine, and the end-to-end tests start a build that has no race detector.
PURE = $(shell sed -n '/^ *pure:/,/^ *deny:/s|^ *- "\*\*/\(.*\)/\*\.go".*|./\1|p' .golangci.yml)
RACE_FULL = $(filter-out $(PURE) $(ARCH) ./internal/test/sim ./cmd/nodelet/e2e ./cmd/nodelet/packaging%,$(call golist))
# CI has time only for the agent's libraries that start goroutines, and for a part of the agent's tests.
CONCURRENT = $(patsubst %/,./%,$(dir $(shell grep -rlE --include='*.go' --exclude='*_test.go' \
	'^\s*go \w|\.Go\b' $(filter-out bin/,$(wildcard */)))))
RACE_SHORT = $(filter-out ./cmd/% ./internal/agent ./internal/test/% ./runtime/conformance,$(filter $(CONCURRENT),$(RACE_FULL)))
RACE       = $(if $(SHORT),$(RACE_SHORT),$(RACE_FULL))
# That part is the test files with these prefixes, in which the agent's goroutines read each other's state. See internal/agent/doc.go.
RACE_AGENT_PREFIXES = agent api cluster node rollout pod_probes problems_kinds sidecars_hot
agent-test-files = $(or $(wildcard internal/agent/$(1)_*test.go),$(error no test file of internal/agent has the prefix $(1)))
agent-tests      = $(or $(shell grep -hoP '^func \KTest\w+' $(call agent-test-files,$(1))),$(error no test of internal/agent has the prefix $(1)))
RACE_AGENT_TESTS = $(or $(foreach prefix,$(RACE_AGENT_PREFIXES),$(call agent-tests,$(prefix))),$(error RACE_AGENT_PREFIXES is empty))

# By default the detector sleeps for a second at each exit, and the command scripts run hundreds of programs.
test-race: export GORACE = atexit_sleep_ms=50
test-race: export CGO_ENABLED = 1
test-race: export TEST_LONG = 1
test-race: TIMEOUT = $(if $(SHORT),40m,2h)
# A simulation runs one coroutine at a time, so only parallel simulations can race, and four of them suffice.
test-race: ## run the race detector on the concurrent packages and a fixed part of the agent's tests
	$(GO_TEST) -race $(SHORT) $(RACE)
	$(if $(SHORT),@$(GO_TEST) -race -short ./internal/agent -run '^($(subst $() ,|,$(RACE_AGENT_TESTS)))$$')
	$(if $(SHORT),,$(GO_TEST) -race ./internal/test/sim -sim.n=4)

# Linking the other packages' tests would take minutes.
REAL = $(sort $(patsubst %/,./%,$(dir $(shell grep -rlE --include='*_test.go' '^func TestReal($(RUN))' $(filter-out bin/,$(wildcard */))))))
REAL_FLAGS = -vet=off $(ISOLATED) -p 2 -parallel 4 -timeout $(if $(SOAK),0,60m) -run '^TestReal($(RUN))' $(ARGS)

test-real: export TEST_CONTAINERD = $(CONTAINERD)
test-real: export E2E_SOAK = $(SOAK)
test-real: deps containerd $(TOOLS)/gotestsum ## test on both containerd versions, or on CONTAINERD=debian or v2, as root
	@$(MAKE) controlplane || { [ "$(CI)" != true ] && echo "tests with a control plane are skipped"; }
	@go mod download
	@go list -deps ./cmd/nodelet $(DEMO_PROGRAMS) $(DEVICE_PLUGIN) > /dev/null
	@$(if $(filter ./runtime/conformance,$(REAL)),$(MAKE) $(TOOLS)/critest)
	@mkdir -p $(LOGS); rm -f $(LOGS)/real.json
	$(TOOLS)/gotestsum --format pkgname-and-test-fails --jsonfile $(LOGS)/real.json \
		--packages='$(or $(REAL),$(error no real test matches RUN=$(RUN)))' -- $(REAL_FLAGS) \
		$(if $(filter 1,$(RERUN)),|| go run ./internal/test/rerun $(LOGS)/real.json $(REAL_FLAGS))

test-kubeadm: deps containerd controlplane $(KUBEADM_DIR)/bin/helm build ## test two nodes with kubeadm, as root; KUBELET=real tests the kubelet
	go test -count=1 -v -timeout 30m ./internal/test/kubeadm \
		-run '^TestKubeadm$(if $(filter surface,$(RUN)),Replaces)$(if $(filter move,$(RUN)),Moves)' \
		-steps '$(RUN)' -logs $(LOGS)-kubeadm -kubelet $(if $(filter real,$(KUBELET)),$(KUBEADM_DIR)/bin/kubelet,$(BIN)/nodelet) \
		-tools $(KUBEADM_DIR)/bin -control-plane $(KUBERNETES_DIR)/bin -containerd $(CONTAINERD_DIR)

test-interop: PACKAGES += dbus-daemon python3-dbus python3-gi tmux ipset openssh-client libwrap0 sudo
test-interop: $(PROMETHEUS_DIR)/usr/bin/prometheus $(FIREWALLS_DIR)/usr/sbin/ufw $(TOOLS)/clients/bin/ntfy
test-interop: $(KUBEADM_DIR)/bin/helm $(TOOLS)/applications/bin/traefik $(TOOLS)/openkruise/manager
test-interop: $(CADDY_BINARY) $(PEBBLE_DIR)/usr/bin/pebble $(KUBE_ROUTER_BINARY) $(SSHD_DIR)/usr/sbin/sshd
test-interop: $(POSTGRES_OLD_DIR)/bin/postgres $(POSTGRES_NEW_DIR)/bin/postgres
test-interop: deps containerd controlplane ## test with Prometheus, ntfy, k9s, Caddy, PostgreSQL, Helm charts, firewalls, kube-router, OpenKruise and CoreDNS, as root
	@grep -rqE '^func TestInterop($(RUN))' cmd internal || { echo "no test matches RUN=$(RUN)"; exit 1; }
	internal/test/conformance/build.sh $(TOOLS)/dns coredns
	@go list -deps ./cmd/nodelet > /dev/null
	E2E_CLIENTS=$(TOOLS)/clients/bin E2E_HELM=$(KUBEADM_DIR)/bin/helm E2E_APPLICATIONS=$(TOOLS)/applications/bin \
		E2E_CADDY=$(CADDY_BINARY) E2E_PEBBLE=$(PEBBLE_DIR)/usr/bin E2E_KUBE_ROUTER=$(KUBE_ROUTER_BINARY) E2E_SSHD=$(SSHD_DIR)/usr/sbin/sshd \
		E2E_POSTGRES_OLD=$(POSTGRES_OLD_DIR) E2E_POSTGRES_NEW=$(POSTGRES_NEW_DIR) \
		$(GO_TEST) $(ISOLATED) -run '^TestInterop($(RUN))' ./cmd/nodelet/e2e -prometheus -firewalls $(FIREWALLS_DIR)
	$(GO_TEST) $(ISOLATED) -run '^TestInterop($(RUN))' ./internal/network/dns -coredns $(TOOLS)/dns/coredns

test-packages: PACKAGES += rpm
test-packages: deps packages ## check the packages' contents, that their build is reproducible, and go install, as root
	cmd/nodelet/packaging/packages.sh $(TOOLS)/nfpm $(VERSION) $(BIN)/packages-again
	diff -r $(BIN)/packages $(BIN)/packages-again
	$(GO_TEST) -count=1 -run '^TestPackages$$' ./cmd/nodelet/packaging -packages $(BIN)/packages
	go mod download
	$(GO_TEST) $(ISOLATED) -run '^TestGoInstall$$' ./cmd/nodelet/e2e -go-install

suite: PACKAGES += mmdebstrap bzip2
suite: deps containerd ## build Kubernetes' test suite and its images, as root
	internal/test/conformance/build.sh $(SUITE_DIR)
	unshare --mount internal/test/conformance/layers.sh $(SUITE_DIR)

SPECS ?= conformance
SPECS_conformance = ^TestConformance$$
SPECS_storage     = ^Test(Plugins|StorageSpecs)$$
test-conformance: suite build ## run the Conformance specs on two nodes, or with SPECS=storage those of CSI and plug-ins, as root
ifeq ($(SPECS),storage)
	internal/test/conformance/sidecars.sh $(SUITE_DIR)
	go build -o $(SUITE_DIR)/ ./internal/test/csidriver $(DEVICE_PLUGIN)
endif
	go test -count=1 -v -timeout 4h ./internal/test/kubeadm -run '$(or $(SPECS_$(SPECS)),$(error SPECS must be conformance or storage))' \
		-focus '$(RUN)' -logs $(LOGS)-$(SPECS) -kubelet $(BIN)/nodelet -suite $(SUITE_DIR) -tools $(SUITE_DIR) \
		-control-plane $(SUITE_DIR) -containerd $(CONTAINERD_DIR)

VM_PACKAGE = $(if $(filter arm64,$(RUN)),package-arm64,package)
test-vm: $(VM_PACKAGE) $(if $(filter kubeadm,$(RUN)),controlplane) ## test the package on a Debian machine; RUN=arm64, disk, nfs, kubeadm or tune selects another script of internal/test/vm
	internal/test/vm/$(patsubst .,run,$(RUN)).sh $(BIN)/$(VM_PACKAGE) $(KUBERNETES_DIR)/bin

# Only arm64.sh builds its own machine.
ifeq ($(RUN),arm64)
test-vm: PACKAGES := mmdebstrap qemu-system-arm e2fsprogs kmod cpio xz-utils
test-vm: SERVERS :=
test-vm: deps
endif

package-arm64: $(TOOLS)/nfpm
	cmd/nodelet/packaging/packages.sh $(TOOLS)/nfpm $(VERSION) $(BIN)/package-arm64 arm64

RELEASE_TESTS ?= 'test FULL=1' 'test-race FULL=1' test-real 'test-real RUN=Soak SOAK=30m' test-kubeadm test-interop test-packages \
	sim-seeds sim-faults test-conformance 'test-conformance SPECS=storage' test-vm 'test-vm RUN=arm64'
test-release: deps ## run every test that has not yet passed on this code, as root; test-vm needs VM
	@.ci/release $(BIN)/release $(RELEASE_TESTS)

record-kubelet: deps containerd controlplane ## record the kubelet's results for TestRealKubeletTable, as root
	internal/test/conformance/build.sh $(SUITE_DIR) kubelet
	$(GO_TEST) $(ISOLATED) -run '^TestRealKubeletTable$$' ./cmd/nodelet/e2e -record-kubelet $(SUITE_DIR)/kubelet

record-releases: deps containerd controlplane ## record Kubernetes' results for TestRealReleaseTable, as root
	$(GO_TEST) $(ISOLATED) -run '^TestRealReleaseTable$$' ./cmd/nodelet/e2e -record-kubelet $(KUBERNETES_DIR)/bin/kubelet

sim-seeds: ## run 3,000 simulations from a new seed, or from SEED
	go test -vet=off -count=1 -timeout 4h ./internal/test/sim -sim.total=3000 -sim.seed=$(or $(SEED),$(shell shuf -i 1000000-999999999 -n 1))

sim-faults: ## plant the faults that match RUN in production code, and check that the simulator detects each
	go run ./internal/test/sim/faults -run '$(RUN)'

fuzz: ## fuzz the parsers and the planner, FUZZTIME each
	@for target in $$(grep -rlE '^func Fuzz' --include='*_test.go' . | xargs grep -HoE '^func Fuzz[A-Za-z0-9]+' | sed -E 's|/[^/]*:func |:|'); do \
		dir="$${target%%:*}"; name="$${target##*:}"; echo "== $$dir $$name"; \
		go test "$$dir" -run '^$$' -fuzz "^$$name$$" -fuzztime $(FUZZTIME); \
	done

# $(call selects,STAGES) is not empty if RUN matches one of these stages of the benchmark.
selects = $(shell printf '%s\n' $(1) | grep -E '$(RUN)')

# The kubelet is built from source: conda-forge's is older, and it is slower and larger.
# The benchmark has no network, so the simulator's modules are downloaded first.
bench: PACKAGES += $(if $(call selects,podman stack),$(PODMAN_PACKAGES)) $(if $(call selects,alternatives),$(DOCKER_PACKAGES))
bench: deps containerd controlplane build $(CRUN_BINARY) ## compare nodelet with the kubelet, Kubernetes, podman and Docker in the stages that match RUN, as root
	$(if $(call selects,podman stack),$(MAKE) $(PODMAN_DIR)/usr/bin/podman)
	$(if $(call selects,alternatives),$(MAKE) $(DOCKER_DIR)/usr/sbin/dockerd $(COMPOSE_BINARY))
	internal/test/conformance/build.sh $(SUITE_DIR) kubelet
	go list -deps -test ./internal/test/sim > /dev/null
	go run ./internal/test/bench -nodelet $(BIN)/nodelet -kubelet $(SUITE_DIR)/kubelet -run '$(RUN)' \
		-docker $(DOCKER_DIR) -compose $(COMPOSE_BINARY) \
		-crun $(CRUN_BINARY) -podman $(PODMAN_DIR)/usr/bin/podman -baseline '$(BASELINE)' -chart $(BIN)/bench.svg

bench-alone: deps containerd build ## run the stages of bench that match RUN without the kubelet, podman, Docker and crun, as root
	$(if $(call selects,cluster),$(MAKE) controlplane)
	go list -deps -test ./internal/test/sim > /dev/null
	go run ./internal/test/bench -nodelet $(BIN)/nodelet -run '$(RUN)' -baseline '$(BASELINE)'

golden: ## rewrite the transcripts
	go test ./internal/podsync/plan ./internal/controller/revision -count=1 -args -rewrite
	go test ./runtime/convert -count=1 -rewrite

.PHONY: record-apiserver
record-apiserver: controlplane ## record the real API server's verdicts, with which the tests compare nodelet apply, as root
	$(GO_TEST) $(ISOLATED) -run '^TestRealAPIServerVerdicts$$' ./cmd/nodelet/internal/command/deploy -rewrite

help:
	@awk 'BEGIN {FS = ":.*## "} /^## / {sub(/^## /, ""); printf "\n%s\n", $$0} /^[a-z-]+:.*## / {printf "  %-16s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

.PHONY: demo demo-down demo-hot demo-build build docs reference tree install uninstall package package-arm64 packages
.PHONY: check fmt vet lint shellcheck actionlint arch tidy deadcode vulncheck lean
.PHONY: test unit smoke-deps smoke test-integration test-race test-real test-kubeadm test-interop test-packages suite test-conformance test-vm
.PHONY: test-release record-kubelet record-releases sim-seeds sim-faults fuzz bench bench-alone golden help
