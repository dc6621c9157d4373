package arch

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/needs"
)

func TestMakeChecksGoVersion(t *testing.T) {
	needs.Program(t, "make", "make")
	for script, accepted := range map[string]bool{
		"echo go1.19.8": false, "echo go1.9": false, "echo broken >&2; exit 1": false, "echo go1.100.0": true, "echo go1.99rc1": true,
	} {
		dir := t.TempDir()
		require.NoError(t, os.WriteFile(dir+"/go", []byte("#!/bin/sh\n"+script), 0o755))
		cmd := exec.CommandContext(t.Context(), "make", "-n", "vet")
		cmd.Dir, cmd.Env = "../../..", []string{"PATH=" + dir + ":" + os.Getenv("PATH")}
		out, err := cmd.CombinedOutput()
		require.Equal(t, accepted, err == nil, "%s: %s", script, out)
		if !accepted {
			require.Regexp(t, `^Makefile.* Go 1\.\S+ or later must be in PATH.*\n$`, string(out))
		}
	}
}

func TestReadmeNamesGoVersion(t *testing.T) {
	module, err := os.ReadFile("../../../go.mod")
	require.NoError(t, err)
	readme, err := os.ReadFile("../../../README.md")
	require.NoError(t, err)
	version := regexp.MustCompile(`(?m)^go (.*)`).FindStringSubmatch(string(module))[1]
	require.Contains(t, string(readme), "Go "+version+" or later")
}

// runWithFakes runs shell commands in the checkout, with $BIN as an empty directory. Each fake is a script that hides a program.
func runWithFakes(t *testing.T, fakes map[string]string, commands string) {
	t.Helper()
	needs.Program(t, "make", "make")
	dir := t.TempDir()
	for name, script := range fakes {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/bash\nset -eu\n"+script), 0o755))
	}
	cmd := exec.CommandContext(t.Context(), "bash", "-euxc", commands)
	cmd.Dir, cmd.Env = "../../..", []string{"PATH=" + dir + ":" + os.Getenv("PATH"), "BIN=" + t.TempDir()}
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
}

func TestChangedVersionReplacesTool(t *testing.T) {
	runWithFakes(t, map[string]string{
		"go": `case $1 in
			env) [ "$2" != GOVERSION ] || echo go1.100.0;;
			install) echo "$2" | tee -a "$BIN/log" >"$GOBIN/deadcode";;
			esac`,
		"micromamba": `echo "$*" >>"$BIN/log"; mkdir -p "$5/bin"; touch -d 2020-01-01 "$5/bin/etcd"`,
	}, `
		# expect INSTALLATIONS TARGET VARIABLE. The pause lets the clock of the file system advance.
		expect() { : >"$BIN/log"; sleep 0.05; make BIN="$BIN" "$2" "$3"; [ "$(grep -c "${3#*=}" "$BIN/log")" = "$1" ]; }
		for step in '1 v1.0.0' '0 v1.0.0' '1 v2.0.0' '1 v1.0.0' '0 v1.0.0'; do
			expect "${step% *}" "$BIN/tools/deadcode" DEADCODE_VERSION="${step#* }"
			expect "${step% *}" controlplane ETCD_VERSION="${step#* }"
		done
		expect 1 controlplane KUBERNETES_VERSION=1.0.0
		[ "$(echo "$BIN"/tools/kubernetes-*)" = "$BIN/tools/kubernetes-1.0.0" ]`)
}

func TestChangedVersionRebuildsSuite(t *testing.T) {
	runWithFakes(t, map[string]string{
		"go": `case $1 in
			-C) mkdir -p "$BIN/source"; touch "$BIN/source/go.mod" go.sum; echo "\"Dir\": \"$BIN/source\"";;
			build) install /dev/null "$5"; echo "$5" >>"$BIN/log";;
			esac`,
	}, `
		script=internal/test/conformance/build.sh
		sed 's/^kubernetes=[^ ]*/kubernetes=v1.0.0/' $script >"$BIN/edited.sh"
		# expect SCRIPT COMPONENT BUILT
		expect() { : >"$BIN/log"; bash "$1" "$BIN/suite" "$2"; [ "$(<"$BIN/log")" = "$3" ]; }
		expect $script kubelet ../kubelet
		expect $script kubectl ../kubectl
		expect $script kubelet ''
		expect "$BIN/edited.sh" kubelet ../kubelet
		expect "$BIN/edited.sh" kubectl ../kubectl
		expect $script kubelet ../kubelet`)
}

func TestMakeTestAnnouncesAndInstallsOnlyPackagesOfItsScenarios(t *testing.T) {
	runWithFakes(t, map[string]string{
		"go":         `case "$*" in "env GOVERSION") echo go1.100.0;; "list -e"*) echo example;; esac`,
		"unshare":    "true",
		"dpkg-query": `[ "$3" != iproute2 ] || echo 'install ok installed'`,
		"apt-get":    `echo "apt-get $*"; [ "$1" != download ] || touch "$3_1.deb"`,
		"dpkg-deb":   "true",
	}, `
		missing='containerd runc containernetworking-plugins busybox-static iptables nftables redis-tools'
		make BIN="$BIN" NO_DATABASE="$BIN/no-database" test >"$BIN/log"
		diff - <(grep -E '^(==>|apt-get)' "$BIN/log") <<-END
			==> the four scenarios on containerd need Debian packages; installing on this machine: $missing
			apt-get update -q
			apt-get install -q -y --no-install-recommends $missing
			==> unpacking nginx
			apt-get download -q nginx
		END`)
}

// The package e2e has only test files, so -gcflags=std does not apply to its dependencies. If its standard library has other flags
// than the program's, make test compiles every package twice.
func TestScenariosCompileWithTheFlagsOfTheProgram(t *testing.T) {
	needs.Program(t, "make", "make")
	cmd := exec.CommandContext(t.Context(), "make", "-C", "../../..", "smoke", "FULL=", "GO_TEST=go test -vet=off -n -a")
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
	compilations := regexp.MustCompile(`/compile .* -p (\S+) (.*) -importcfg `).FindAllStringSubmatch(string(out), -1)
	require.NotEmpty(t, compilations)
	for _, match := range compilations {
		path, flags := match[1], strings.Fields(match[2])
		domain, _, _ := strings.Cut(path, "/")
		inModule := path == "main" || strings.Contains(domain, ".")
		require.Equal(t, inModule, slices.Contains(flags, "-l"), "exactly the packages of modules need -l, but %s has %s", path, flags)
	}
}

// The tests would otherwise keep running the containerd of an earlier build.
func TestTestenvUsesPinnedContainerd(t *testing.T) {
	tools, err := os.ReadFile("../../../tools.mk")
	require.NoError(t, err)
	options, err := os.ReadFile("../testenv/options.go")
	require.NoError(t, err)
	version := regexp.MustCompile(`(?m)^CONTAINERD_VERSION *:= v(.*)`).FindStringSubmatch(string(tools))[1]
	require.Contains(t, string(options), `"containerd-`+version+`"`, "update the directory in internal/test/testenv/options.go")
}

// runWithReleaseScript runs shell commands in an empty directory. Their $0 is .ci/release.
func runWithReleaseScript(t *testing.T, commands string) {
	t.Helper()
	needs.Program(t, "make", "make")
	needs.Program(t, "git", "git")
	script, err := filepath.Abs("../../../.ci/release")
	require.NoError(t, err)
	cmd := exec.CommandContext(t.Context(), "bash", "-euxc", commands, script)
	cmd.Dir, cmd.Env = t.TempDir(), []string{"PATH=" + os.Getenv("PATH")}
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
}

func TestReleaseTestsResume(t *testing.T) {
	runWithReleaseScript(t, `
		git init -q; echo bin >.gitignore; mkdir bin
		printf 'a b c:\n\tprintf $@$(RUN) >>bin/ran; test ! -e bin/$@.fails\nedit:\n\ttouch edited.go\n' >Makefile
		git add .; git -c user.name=test -c user.email=test@example.invalid commit -qm first
		# expect EXIT-CODE TARGETS-THAT-RUN
		expect() { : >bin/ran; code=0; "$0" bin a b c || code=$?; [ "$code $(<bin/ran)" = "$1 $2" ]; }

		touch bin/b.fails; RUN=filter expect 1 abc
		rm bin/b.fails; expect 0 b
		touch README.md; expect 0 ''
		touch new.go; expect 0 abc
		git add .; expect 0 ''
		: >bin/ran; "$0" bin a 'a RUN=1' 'a RUN=1'; [ "$(<bin/ran)" = a1 ]
		if "$0" bin edit; then exit 1; fi`)
}

func TestReleaseTestsKeepTheirSeedUntilTheCodeChanges(t *testing.T) {
	runWithReleaseScript(t, `
		git init -q; echo bin >.gitignore; mkdir bin
		printf 'sim:\n\t@echo $(SEED) >bin/used; false\n' >Makefile
		attempt() { "$0" bin sim >bin/console || true; seed=$(<bin/used); grep "SEED=$seed " bin/console; }

		attempt; first=$seed
		SEED=1 attempt; [ "$seed" = "$first" ]
		touch new.go; attempt; [ "$seed" != "$first" ]`)
}
